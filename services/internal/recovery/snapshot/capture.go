package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// concurrentCaptures is for how many shards one call waits at a time. Their small tails share packs.
	concurrentCaptures = 500
	// flushTimeout ends the wait when no shard's records have been archived for this long.
	flushTimeout = 2 * time.Minute
	// manifestTimeout is the time that is left after that for the read of a shard's manifest.
	manifestTimeout = 5 * time.Second
	// captureAttempts is how often a shard whose leader changes is tried, a second apart.
	captureAttempts = 5
	// concurrentLookups is how many shards without a leader are looked up in the bucket at a time.
	concurrentLookups = 64
	// shardsPerRequest bounds one request to another broker.
	shardsPerRequest = 500
)

// Captured is a shard in a snapshot.
type Captured struct {
	// Row is the row with which the shard continues from the bucket.
	Row catalog.ShardRow
	// Err says why Row may lack the newest records. It is a [meta.ErrNotFound] if the stream is deleted.
	Err error
}

// Capture archives the committed records of shards that this broker leads, and returns for each
// shard, in the order of ids, the row that names its manifest.
func (s *Service) Capture(ctx context.Context, ids []meta.ShardID) []Captured {
	out := make([]Captured, 0, len(ids))
	for chunk := range slices.Chunk(ids, concurrentCaptures) {
		out = append(out, s.captureTogether(ctx, chunk)...)
	}
	return out
}

// captureTogether captures all shards at once. Large tails queue for the archiver's upload slots,
// so the timeout begins again whenever a shard is done.
func (s *Service) captureTogether(ctx context.Context, ids []meta.ShardID) []Captured {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(flushTimeout, func() { cancel(context.DeadlineExceeded) })
	defer stalled.Stop()
	out := make([]Captured, len(ids))
	read, turn := sync.OnceValue(func() meta.SnapshotID { return s.taken(ctx) }), make(chan struct{}, 1)
	taken := func() meta.SnapshotID {
		turn <- struct{}{} // A wait for the mutex of read would stop the simulated clock of a test.
		defer func() { <-turn }()
		return read()
	}
	var captures sync.WaitGroup
	for i, id := range ids {
		captures.Go(func() {
			if out[i].Row, out[i].Err = s.captureShard(ctx, id, taken); out[i].Err == nil {
				stalled.Reset(flushTimeout)
			} else if errors.Is(out[i].Err, bucket.ErrNotExist) { // It is a meta.ErrNotFound too, but the stream exists.
				out[i].Err = meta.Errorf(meta.ErrUnavailable, "%v", out[i].Err)
			}
		})
	}
	captures.Wait()
	return out
}

func (s *Service) captureShard(ctx context.Context, id meta.ShardID, taken func() meta.SnapshotID) (catalog.ShardRow, error) {
	row := catalog.ShardRow{ID: id, State: catalog.ShardCreated}
	shard, err := s.opts.Host.Lead(ctx, id)
	if err != nil {
		return row, err
	}
	committed, flushErr := shard.Flush(ctx)
	if flushErr != nil && ctx.Err() == nil {
		return row, flushErr // The replica has ended, as in hibernation. A row without a base is tried again.
	}
	// Even if the flush has timed out, the snapshot should have the records that are archived.
	ctx, cancel := outlast(ctx, manifestTimeout)
	defer cancel()
	m, err := shard.ConfirmedManifest(ctx)
	// If a cut is not archived yet, m precedes it.
	if cut, of := shard.Cut(); cut != nil && cut.Lineage == shard.Lineage() && of == taken() {
		return catalog.Asleep(id, cut.Lineage, cut.Epoch, baseOf(cut)), nil
	}
	if row.Lineage = shard.Lineage(); m != nil && (m.Derived || len(m.Packed) > 0) && (flushErr != nil || m.Lineage < row.Lineage) {
		m, err = s.keptManifest(ctx, id)
	}
	if err = errors.Join(flushErr, err); m == nil {
		return row, err
	}
	row = catalog.Asleep(id, m.Lineage, m.Epoch, baseOf(m))
	row.Committed = max(row.Committed, committed)
	return row, err
}

// outlast returns a context that ends some time after its parent.
func outlast(parent context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(by, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

// keptManifest returns the manifest of a shard's newest mark in the bucket. The compactor keeps the
// slices of that mark, but may have dropped those of a confirmed mark which an unconfirmed slice or
// a cut has superseded.
func (s *Service) keptManifest(ctx context.Context, id meta.ShardID) (*tiering.Manifest, error) {
	row, err := s.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.opts.Host.NewestManifest(ctx, row)
}

// withoutHibernating replaces the rows of the shards that hibernate by now, and returns the others. A snapshot of many
// streams reaches a shard minutes after it has read its row, and a capture would wake it.
func (s *Service) withoutHibernating(ctx context.Context, served []*catalog.ShardRow) []*catalog.ShardRow {
	ids := make([]meta.ShardID, len(served))
	for i, row := range served {
		ids[i] = row.ID
	}
	current, _ := s.opts.Catalog.Shards().Find(ctx, ids) // Without an answer, the leaders are asked.
	hibernating := map[meta.ShardID]catalog.ShardRow{}
	for _, row := range current {
		if row.State == catalog.ShardHibernating {
			hibernating[row.ID] = row
		}
	}
	return slices.DeleteFunc(served, func(row *catalog.ShardRow) bool {
		now, ok := hibernating[row.ID]
		if ok {
			*row = now
		}
		return ok
	})
}

// captureStreams replaces the row of each served shard with the row that its leader captures.
// It returns the streams that are deleted, and the shards that may lack their newest records.
func (s *Service) captureStreams(ctx context.Context, streams []catalog.StreamShards) (deleted map[meta.StreamName]bool, missing []tiering.MissingShard, err error) {
	deleted = map[meta.StreamName]bool{}
	var pending, unanswered []*catalog.ShardRow
	for i := range streams {
		for j := range streams[i].Shards {
			if row := &streams[i].Shards[j]; row.State == catalog.ShardServed {
				pending = append(pending, row)
			}
		}
	}
	pending = s.withoutHibernating(ctx, pending)
	for attempt := 1; len(pending) > 0 && ctx.Err() == nil; attempt++ {
		var retry []*catalog.ShardRow
		began := time.Now()
		answers := s.askLeaders(ctx, pending)
		last := attempt == captureAttempts || attempt > 1 && time.Since(began) >= flushTimeout
		for i, c := range answers {
			switch row := pending[i]; {
			case errors.Is(c.Err, meta.ErrNotFound):
				deleted[row.ID.Stream] = true
			case c.Err != nil && c.Row.Base.IsZero() && !last:
				if now, err := s.opts.Catalog.Shard(ctx, row.ID); err == nil {
					if *row = now; now.State != catalog.ShardServed {
						continue // The shard hibernates now, so its row names its manifest.
					}
				}
				retry = append(retry, row)
			case c.Err != nil:
				missing = append(missing, tiering.MissingShard{Shard: row.ID, Why: c.Err.Error()})
				if !c.Row.Base.IsZero() {
					*row = c.Row
				} else {
					unanswered = append(unanswered, row)
				}
			default:
				*row = c.Row
			}
		}
		if pending = retry; len(pending) > 0 {
			job.Sleep(ctx, time.Second)
		}
	}
	lookups, ctx := errgroup.WithContext(ctx) // Concurrent lookups share their listing of the packs.
	lookups.SetLimit(concurrentLookups)
	for _, row := range unanswered {
		lookups.Go(func() (err error) {
			*row, err = s.captureFromBucket(ctx, *row)
			return err
		})
	}
	return deleted, missing, lookups.Wait()
}

// captureFromBucket captures a shard whose leader does not answer. It cannot use the base in the
// shard's row, because that manifest may have been superseded and removed long ago.
func (s *Service) captureFromBucket(ctx context.Context, row catalog.ShardRow) (catalog.ShardRow, error) {
	m, err := s.opts.Host.NewestManifest(ctx, row)
	if damaged(err) { // One shard must not stop the snapshot. A restore takes whatever the bucket has of it.
		if !row.Base.IsZero() {
			return catalog.Asleep(row.ID, row.Lineage, row.Epoch, row.Base), nil
		}
		err = nil
	}
	if err != nil || m == nil {
		return catalog.ShardRow{ID: row.ID, State: catalog.ShardCreated, Lineage: row.Lineage, Committed: row.Committed}, err
	}
	next := catalog.Asleep(row.ID, row.Lineage, m.Epoch, baseOf(m))
	next.Committed = max(next.Committed, row.Committed)
	return next, nil
}

// askLeaders asks all leaders at once, and returns their answers in the order of rows. Another
// broker reports only the lineage of a manifest, so a shard without one keeps that of its row.
func (s *Service) askLeaders(ctx context.Context, rows []*catalog.ShardRow) []Captured {
	byLeader := map[meta.BrokerID][]int{}
	for i, row := range rows {
		byLeader[row.Leader.Broker] = append(byLeader[row.Leader.Broker], i)
	}
	out := make([]Captured, len(rows))
	var requests sync.WaitGroup
	for leader, indexes := range byLeader {
		requests.Go(func() {
			ids := make([]meta.ShardID, len(indexes))
			for i, index := range indexes {
				ids[i] = rows[index].ID
			}
			for i, c := range s.askLeader(ctx, leader, ids) {
				c.Row.Lineage = cmp.Or(c.Row.Lineage, rows[indexes[i]].Lineage)
				out[indexes[i]] = c
			}
		})
	}
	requests.Wait()
	return out
}

func (s *Service) askLeader(ctx context.Context, leader meta.BrokerID, ids []meta.ShardID) (out []Captured) {
	broker, registered := s.opts.Host.FindBroker(leader)
	if leader == s.opts.Broker || !registered || s.opts.CaptureOn == nil {
		return s.Capture(ctx, ids) // This elects a new leader for a shard that has none.
	}
	for chunk := range slices.Chunk(ids, shardsPerRequest) {
		got, err := s.opts.CaptureOn(ctx, broker, chunk)
		if err == nil && len(got) != len(chunk) {
			err = fmt.Errorf("the number of results is %d, want %d", len(got), len(chunk))
		}
		if err != nil {
			err = meta.Errorf(meta.ErrUnavailable, "broker %s could not capture its shards: %w", leader, err)
			got = slices.Repeat([]Captured{{Err: err}}, len(chunk))
		}
		out = append(out, got...)
	}
	return out
}
