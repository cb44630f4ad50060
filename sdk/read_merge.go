package sdk

import (
	"context"
	"errors"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// errStop ends a read without an error.
var errStop = errors.New("stop")

// merge yields the records of one or more shards.
type merge struct {
	client *Client
	ctx    context.Context
	o      *reading
	yield  func(Record, error) bool
	left   uint64 // records, when counted
}

func (m *merge) run() error {
	m.left = m.o.count
	chosen := m.o.shards
	if len(chosen) < 2 && m.o.shard != nil {
		chosen = []uint32{*m.o.shard}
	}
	if err := m.checkOffsets(chosen); err != nil {
		return err
	}
	if m.o.progress != nil && len(chosen) != 1 {
		return invalidf("read "+m.o.stream, "OnProgress needs a read of one shard: choose it with InShard")
	}
	first := m.reader(0)
	if len(chosen) > 0 {
		first = m.reader(chosen[0])
	}
	first.each = m.one
	if m.o.progress != nil {
		first.progressed = func() error {
			m.o.progress(Position{Shard: first.shard, Offset: first.next, Incarnation: first.incarnation, Lineage: first.lineage})
			return nil
		}
	}
	if len(chosen) == 1 {
		return stopped(first.run(m.ctx))
	}
	// The first page says how many shards there are.
	var shards uint32
	first.opened = func(page *varvev1.ReadResponse) error {
		shards = page.GetShards()
		if err := m.o.checkShards(shards); err != nil {
			return err
		}
		if shards > 1 {
			return errStop
		}
		return nil
	}
	var grownTo uint32
	first.counted = func(now uint32) error {
		if now > shards && !m.o.offset && m.o.untilOffset == nil { // An offset belongs to one shard.
			grownTo = now
			return errStop
		}
		return nil
	}
	if err := first.run(m.ctx); max(shards, grownTo) < 2 || err != nil && !errors.Is(err, errStop) {
		return stopped(err)
	}
	whole := len(chosen) == 0
	if whole {
		for i := range min(shards, maxShards) {
			chosen = append(chosen, i)
		}
	}
	return m.all(chosen, first, whole, grownTo)
}

// reader returns a reader for one shard, which starts at the shard's saved position if it has one.
func (m *merge) reader(shard uint32) *reader {
	return &reader{client: m.client, o: m.o.forShard(shard), shard: shard}
}

// checkOffsets refuses a start or end offset in a read of several shards.
func (m *merge) checkOffsets(chosen []uint32) error {
	if !m.o.offset && m.o.untilOffset == nil || len(chosen) == 1 {
		return nil
	}
	shards := len(chosen)
	if shards == 0 {
		ctx := m.ctx
		if m.o.giveUp > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, m.o.giveUp)
			defer cancel()
		}
		s, err := m.client.GetStream(ctx, m.o.stream)
		if err != nil && !errors.Is(err, ErrNotFound) { // the read may create the stream
			return err
		}
		shards = int(s.GetShards())
	}
	if shards > 1 {
		err := invalidf("read "+m.o.stream, "an offset belongs to one shard, but this read covers %d shards: choose one shard", shards)
		err.Detail.Cause = varvev1.Cause_CAUSE_SHARD_REQUIRED
		return err
	}
	return nil
}

func stopped(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// one yields a record. It returns errStop when the caller wants no more.
func (m *merge) one(r *Record) error {
	if !m.yield(*r, nil) {
		return errStop
	}
	if m.o.counted {
		if m.left--; m.left == 0 {
			return errStop
		}
	}
	return nil
}

func (m *merge) batch(records []Record) error {
	for i := range records {
		if err := m.one(&records[i]); err != nil {
			return err
		}
	}
	return nil
}

// all reads each of the shards in its own goroutine, which holds one batch at a time. The
// first shard continues where the reader first has opened it. A read of the whole stream adds the
// shards up to grownTo, and those that the stream gains later.
func (m *merge) all(shards []uint32, first *reader, whole bool, grownTo uint32) error {
	ctx, cancel := context.WithCancelCause(m.ctx)
	type end struct{ err error }
	batches, ends, grown := make(chan []Record), make(chan end, max(len(shards), maxShards)), make(chan uint32)
	running, count := 0, uint32(len(shards))
	// A caller may take its first record to mean that every shard is being followed.
	opened, unopened := make(chan struct{}, len(shards)), len(shards)-1
	together := time.NewTimer(openTogether - time.Since(m.o.clock.began))
	defer together.Stop()
	var taken chan []Record // batches, once records may be delivered
	if !m.o.relative || !m.o.follow && m.o.wait == 0 || unopened == 0 {
		taken = batches
	}
	start := func(r *reader) {
		r.sendBatches(ctx, batches)
		if whole {
			r.sendGrowth(ctx, count, grown)
		}
		r.incarnation = first.incarnation // all of one incarnation
		if m.client.start(func() { ends <- end{r.run(ctx)} }) {
			running++
		} else {
			cancel(ErrClosed)
		}
	}
	grow := func(to uint32) {
		for count < min(to, maxShards) {
			count++
			start(&reader{client: m.client, o: m.o.forNewShard(), shard: count - 1})
		}
	}
	for i, shard := range shards {
		r := m.reader(shard)
		r.opened = func(*varvev1.ReadResponse) error {
			opened <- struct{}{}
			return nil
		}
		if i == 0 {
			r.resolved, r.next, r.lineage, r.bytes = true, first.next, first.lineage, first.bytes
		}
		start(r)
	}
	grow(grownTo)
	var failed error
	for running > 0 {
		select {
		case <-opened:
			if unopened--; unopened == 0 {
				taken = batches
			}
		case to := <-grown:
			grow(to)
		case <-together.C:
			taken = batches
		case records := <-taken:
			if failed == nil {
				if failed = m.batch(records); failed != nil {
					cancel(failed)
				}
			}
		case e := <-ends:
			running--
			if e.err != nil && failed == nil {
				failed = e.err
				cancel(failed)
			}
		}
	}
	if failed == nil {
		failed = context.Cause(ctx)
	}
	cancel(nil)
	return stopped(failed)
}

// sendBatches makes a reader send the records of each batch to a channel, until ctx ends.
func (r *reader) sendBatches(ctx context.Context, batches chan<- []Record) {
	var records []Record
	usual := 0 // records in a batch
	r.each = func(rec *Record) error {
		if records == nil {
			records = make([]Record, 0, usual)
		}
		records = append(records, *rec)
		return nil
	}
	r.after = func() error {
		whole := records
		records, usual = nil, len(whole)
		return sendOrStop(ctx, batches, whole)
	}
}

// sendGrowth makes a reader send the stream's number of shards to a channel whenever it exceeds
// the known one, until ctx ends.
func (r *reader) sendGrowth(ctx context.Context, known uint32, grown chan<- uint32) {
	r.counted = func(shards uint32) error {
		if shards <= known {
			return nil
		}
		known = shards
		return sendOrStop(ctx, grown, shards)
	}
}

func sendOrStop[T any](ctx context.Context, to chan<- T, v T) error {
	select {
	case to <- v:
		return nil
	case <-ctx.Done():
		return errStop
	}
}
