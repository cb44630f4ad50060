package recordapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// One call of [Records.ReadStream] takes no further page beyond this size, and waits at most this long.
const streamPageBytes, maxStreamWait = 2 << 20, time.Minute

// It reads this many shards at a time, and once it has records, waits this long for the others.
const streamReaders, streamGrace = 8, time.Second

// StreamReadRequest reads several shards of a stream.
type StreamReadRequest struct {
	Stream string
	Cursor string   // From the previous result.
	Start  Start    // Where to begin without a cursor.
	Shards []uint32 // Empty means all.
	Wait   time.Duration
	Clamp  bool
	Reader GroupReader
}

// StreamPage is the next records of a stream.
type StreamPage struct {
	Pages    []*Page // Only those with records.
	Cursor   string
	CaughtUp bool
	Closed   bool
	Relayed  []RelayedShards
}

// RelayedShards are shards that were read from another broker.
type RelayedShards struct {
	Leader  meta.BrokerID
	Address string
	Shards  []uint32
}

// streamCursor is a position in each shard. Clients may compute one, so whole_stream.proto defines its text.
type streamCursor struct {
	incarnation meta.Incarnation
	shards      []*shardPosition // nil stands for the first record.
}

type shardPosition struct {
	lineage meta.Lineage
	next    meta.Offset
}

func (c streamCursor) String() string {
	entries := make([]string, len(c.shards))
	for i, at := range c.shards {
		if at != nil {
			entries[i] = fmt.Sprintf("%d.%d", at.lineage, at.next)
		}
	}
	return fmt.Sprintf("%d:%s", c.incarnation, strings.Join(entries, ","))
}

func parseStreamCursor(text string) (c streamCursor, _ error) {
	incarnation, entries, valid := strings.Cut(text, ":")
	number := func(text string) uint64 {
		n, err := strconv.ParseUint(text, 10, 64)
		valid = valid && err == nil
		return n
	}
	c.incarnation = meta.Incarnation(number(incarnation))
	for _, entry := range strings.SplitN(entries, ",", meta.ShardLimit) {
		var at *shardPosition
		if lineage, next, _ := strings.Cut(entry, "."); entry != "" {
			at = &shardPosition{meta.Lineage(number(lineage)), meta.Offset(number(next))}
		}
		c.shards = append(c.shards, at)
	}
	if !valid || c.incarnation == 0 {
		return c, meta.Invalidf("the cursor %.60q is malformed: use the cursor of an earlier response", text)
	}
	return c, nil
}

// streamRead collects the pages of one call.
type streamRead struct {
	Records
	caller   api.Caller
	request  StreamReadRequest
	target   api.Target
	pageSize int // Of each shard.

	mu     sync.Mutex
	cursor streamCursor
	last   map[uint32]*Page // By shard.
	pages  []*Page
	size   int
	outage error // Why a shard is left for a later call.
}

// ReadStream returns the next records of a stream's shards. Once a cursor exists, a shard that is
// unavailable holds back no records of the others.
func (s Records) ReadStream(ctx context.Context, by api.Caller, r StreamReadRequest) (out StreamPage, err error) {
	defer s.core.Complete(ctx, &err)
	read := &streamRead{Records: s, caller: by, request: r, last: map[uint32]*Page{}}
	shards, err := read.open(ctx)
	if err != nil {
		return out, err
	}
	if r.Cursor != "" { // The first response stays small, because the client may want only a few records.
		read.pageSize = streamPageBytes / len(shards)
	}
	waits := r.Wait > 0 && r.Cursor != ""
	if !waits || len(shards) > 1 {
		err = read.available(ctx, shards)
	}
	if err == nil && waits && len(read.pages) == 0 && read.outage == nil {
		err = read.await(ctx, shards)
	} else if err == nil && len(read.pages) == 0 && slices.ContainsFunc(shards, read.heldBack) {
		read.request.Wait = streamGrace // The client is not caught up, and would ask again at once.
		err = read.await(ctx, shards)
	}
	if len(read.pages) == 0 {
		err = cmp.Or(err, read.outage)
	}
	out = StreamPage{Pages: read.pages, Cursor: read.cursor.String(), CaughtUp: true, Closed: true, Relayed: read.relayed()}
	for _, n := range shards {
		page := read.last[n]
		whole := page != nil && (len(r.Shards) > 0 || page.Shards <= read.target.Shards)
		out.CaughtUp = out.CaughtUp && whole && (!page.advanced() && !page.heldBack() || page.CaughtUp())
		out.Closed = out.Closed && whole && page.Final()
	}
	return out, err
}

// relayed groups the shards that other brokers lead by their leaders.
func (r *streamRead) relayed() (all []RelayedShards) {
	for n := range r.target.Shards {
		page := r.last[n]
		if page == nil || page.leader == nil {
			continue
		}
		id := page.leader.Leader
		if i := slices.IndexFunc(all, func(s RelayedShards) bool { return s.Leader == id }); i >= 0 {
			all[i].Shards = append(all[i].Shards, n)
		} else {
			all = append(all, RelayedShards{id, cmp.Or(r.broker.Registry().Address(id), page.leader.Address), []uint32{n}})
		}
	}
	return all
}

func (r *streamRead) heldBack(n uint32) bool { return r.last[n] != nil && r.last[n].heldBack() }

// open authorizes the request and returns its shards. Their order is random, so that no shard is always last.
func (r *streamRead) open(ctx context.Context) ([]uint32, error) {
	name, _, err := r.core.AuthorizeStream(ctx, r.caller, access.Read, api.StreamRef{Name: r.request.Stream})
	if err != nil {
		return nil, err
	}
	if wait := r.request.Wait; wait < 0 || wait > maxStreamWait {
		return nil, meta.Invalidf("wait %v is out of range: use 0 to %v", wait, maxStreamWait)
	}
	if r.request.Cursor == "" {
		r.target, err = r.core.ResolveFresh(ctx, r.caller, access.Read, name, 0)
	} else if r.cursor, err = parseStreamCursor(r.request.Cursor); err == nil {
		r.request.Start = Start{Origin: FromStart}
		r.target, err = r.core.Resolve(ctx, r.caller, access.Read, name, r.cursor.incarnation)
	}
	shards := slices.Compact(slices.Sorted(slices.Values(r.request.Shards)))
	highest := slices.Max(append(shards, uint32(max(len(r.cursor.shards), 1)-1)))
	if err == nil {
		err = r.core.Cover(ctx, &r.target, highest)
	}
	if err == nil {
		_, err = r.target.CheckShard(highest)
	}
	if err != nil {
		return nil, err
	}
	r.cursor.incarnation = r.target.Incarnation
	r.cursor.shards = append(r.cursor.shards, make([]*shardPosition, int(r.target.Shards)-len(r.cursor.shards))...)
	if len(shards) == 0 {
		for n := range r.target.Shards {
			shards = append(shards, n)
		}
	}
	rand.Shuffle(len(shards), func(i, j int) { shards[i], shards[j] = shards[j], shards[i] })
	return shards, nil
}

// available reads what the shards have now.
func (r *streamRead) available(ctx context.Context, shards []uint32) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	hurry := sync.OnceFunc(func() { time.AfterFunc(streamGrace, stop) })
	var readers api.Workers
	readers.SetLimit(streamReaders)
	for _, n := range shards {
		readers.Go(func() error {
			err := r.shard(reading, n, 0)
			r.mu.Lock()
			defer r.mu.Unlock()
			if err != nil || len(r.pages) > 0 {
				hurry()
			}
			return err
		})
	}
	return cmp.Or(readers.Wait(), context.Cause(ctx))
}

// shard reads one page, and takes it if there is space. If the start is one that a cursor cannot leave open, it
// only finds the shard's position.
func (r *streamRead) shard(ctx context.Context, n uint32, wait time.Duration) error {
	request := ReadRequest{ShardRef: api.ShardRef{Stream: r.target.Ref(), Shard: n}, Start: r.request.Start, AllowGaps: true, Clamp: r.request.Clamp, Wait: wait}
	request.pageSize = r.pageSize
	request.Reader = r.request.Reader
	request.StopAtTransaction, request.StopInGap = true, true // One shard must not hold back the others.
	r.mu.Lock()
	at, full := r.cursor.shards[n], r.size >= streamPageBytes
	r.mu.Unlock()
	optional, deadline := request.Start.Origin == FromStart, time.Time{}
	switch {
	case full:
		return nil
	case !optional:
		request.MaxRecords, deadline = new(uint64(0)), time.Now().Add(r.core.Throttle)
	case at != nil:
		request.Start, request.Lineage = Start{Origin: FromOffset, Offset: at.next}, &at.lineage
	}
	page, err := api.RunPart(ctx, r.core, r.caller, deadline, func(by api.Caller) (*Page, error) { return r.Read(ctx, by, request) })

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil && (!optional || r.size >= 3*streamPageBytes):
		r.cursor.shards[n], r.last[n] = &shardPosition{page.Lineage, page.Offset}, nil
	case err == nil:
		r.cursor.shards[n], r.last[n] = &shardPosition{page.Lineage, page.Next}, page
		if len(page.Records) > 0 {
			r.pages, r.size = append(r.pages, page), r.size+page.size()+32*len(page.Records)
		}
	case errors.Is(ctx.Err(), context.Canceled): // Another shard has records or an error.
	case optional && (api.Classify(err).Class.IsOutage() || api.Classify(err).Class == api.ClassThrottled):
		r.outage = err
	default:
		return err
	}
	return nil
}

// await waits on all open shards until one of them returns, or the stream may have grown.
func (r *streamRead) await(ctx context.Context, shards []uint32) error {
	waiting, stop := r.broker.Streams().UntilChange(ctx, &r.target.Stream)
	defer stop()
	var waiters api.Workers
	for _, n := range slices.DeleteFunc(slices.Clone(shards), func(n uint32) bool { return r.last[n] != nil && r.last[n].Final() }) {
		waiters.Go(func() error {
			defer stop()
			return r.shard(waiting, n, r.request.Wait)
		})
	}
	return cmp.Or(waiters.Wait(), context.Cause(ctx))
}
