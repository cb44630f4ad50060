package reader

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

const (
	// maxChunks bounds the cached chunks of aborted ranges. Each takes 24 KiB.
	maxChunks = 1024
	// chunksAtOnce is how many neighbouring chunks of a shard are loaded together.
	chunksAtOnce = 16
)

// With returns the ends with what a state of transactions at the tail says of them.
func (e Ends) With(t *participant.State) Ends {
	if t != nil {
		e.Unstable, e.Hidden = e.Tail-max(t.Stable(e.Tail), e.Start), min(t.Hidden(), e.Tail-e.Start)
	}
	return e
}

// Stable returns the offset below which records can be read.
func (e Ends) Stable() meta.Offset { return e.Tail - e.Unstable }

// Visible returns the offset after the last record that is neither open nor aborted. A read is up to date there.
func (e Ends) Visible() meta.Offset { return e.Tail - e.Hidden }

// Stable is [Ends.Stable].
func (h Head) Stable() meta.Offset { return h.Tail - h.Unstable }

type loadChunk = func(participant.Chunk) (participant.Ranges, error)

// hide removes the open and aborted records from a page that was read from an offset below the stable one.
// With run, the page keeps no entry after a gap.
func (p *Page) hide(from, stable meta.Offset, t *participant.State, run bool, load loadChunk) error {
	if p.Next > stable { // The archive can also be ahead of the state.
		n := len(p.Entries)
		for n > 0 && p.Entries[n-1].Offset >= stable {
			n--
		}
		p.Entries, p.Next = p.Entries[:n], stable
	}
	ranges, err := t.Aborted(from, p.Next, load)
	if err != nil {
		p.Entries, p.Next = nil, from
	}
	if len(ranges) == 0 {
		return err
	}
	var kept []entry.Entry
	for _, e := range p.Entries {
		if ranges.Hide(&e) {
			p.Aborted = append(p.Aborted, tiering.OffsetRange{First: e.Offset, Next: NextOffset(e)})
		} else if run && len(p.Aborted) > 0 {
			p.Next = e.Offset
			break
		} else {
			kept = append(kept, e)
		}
	}
	p.Entries = kept
	return nil
}

// SkipAborted returns the first offset from one on that is not among the page's aborted records.
func (p *Page) SkipAborted(at meta.Offset) meta.Offset {
	i, _ := slices.BinarySearchFunc(p.Aborted, at, func(r tiering.OffsetRange, at meta.Offset) int {
		if r.Next <= at {
			return -1
		}
		return 1
	})
	for ; i < len(p.Aborted) && p.Aborted[i].First <= at; i++ {
		at = p.Aborted[i].Next
	}
	return at
}

// SpanOfLast is [participant.State.SpanOfLast] for the cursor's shard.
func (c *Cursor) SpanOfLast(ctx context.Context, n meta.Offset) (meta.Offset, error) {
	if err := c.attach(ctx); err != nil {
		return 0, err
	}
	st := c.shard.State()
	return st.Transactions.SpanOfLast(n, st.Tail, c.service.Chunks(ctx, c.id))
}

type chunkKey struct {
	id meta.ShardID
	participant.Chunk
}

var errNotCached = errors.New("the aborted ranges are in the bucket")

func (s *Service) cachedChunks(id meta.ShardID) loadChunk {
	return func(c participant.Chunk) (participant.Ranges, error) {
		if ranges, ok := s.chunks.Get(chunkKey{id, c}); ok {
			return ranges, nil
		}
		return nil, errNotCached
	}
}

// Chunks returns a function that loads the aborted ranges which have left a shard's state.
func (s *Service) Chunks(ctx context.Context, id meta.ShardID) func(participant.Chunk) (participant.Ranges, error) {
	return func(c participant.Chunk) (participant.Ranges, error) {
		key := chunkKey{id, c}
		if _, ok := s.chunks.Get(key); !ok {
			s.cacheChunkGroup(ctx, key)
		}
		return s.loadChunk(ctx, key)
	}
}

// cacheChunkGroup loads a chunk together with its neighbours, which a replay or a search needs next.
// It ignores failures and gives up early, so that a read depends only on the chunks that it needs.
func (s *Service) cacheChunkGroup(ctx context.Context, key chunkKey) {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	var state *participant.State
	if replica := s.opts.Host.Replica(key.id); replica != nil {
		state = replica.State().Transactions
	}
	if state == nil {
		if v, err := s.view(ctx, key.id); err == nil {
			state = v.transactions
		}
	}
	group := state.ChunkGroup(key.Chunk, chunksAtOnce)
	if len(group) < 2 {
		return
	}
	var loads sync.WaitGroup
	for _, c := range group {
		loads.Go(func() { _, _ = s.loadChunk(ctx, chunkKey{key.id, c}) })
	}
	loads.Wait()
}

func (s *Service) loadChunk(ctx context.Context, key chunkKey) (participant.Ranges, error) {
	if ranges, ok := s.chunks.Get(key); ok {
		return ranges, nil
	}
	ranges, err := s.readChunk(ctx, key)
	if err == nil {
		s.chunks.Put(key, ranges)
		return ranges, nil
	}
	if _, gone := s.opts.Catalog.Shard(ctx, key.id); errors.Is(gone, meta.ErrDeleted) {
		return nil, gone
	}
	kind := meta.ErrUnavailable // The error must not pass for one of the shard itself.
	if _, outside := errors.AsType[*meta.OffsetOutOfRange](err); outside || errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrNotFound) {
		kind = meta.ErrCorrupt
	}
	return nil, meta.Errorf(kind, "shard %s: the list of aborted records below offset %d cannot be read: %v", key.id, key.Next, err)
}

func (s *Service) readChunk(ctx context.Context, key chunkKey) (ranges participant.Ranges, _ error) {
	row, err := s.opts.Catalog.Stream(ctx, participant.ChunkStream(key.id))
	if err != nil {
		return nil, err
	}
	if v, ok := s.views.Get(row.Shard(0)); ok && (v.manifest == nil || v.manifest.NextOffset <= key.Record) {
		s.views.Delete(row.Shard(0))
	}
	c, err := s.OpenAt(ctx, row.Shard(0), key.Record)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	page, err := c.Read(ctx, key.Record, 1)
	if err != nil {
		return nil, err
	}
	if len(page.Entries) > 0 {
		for r, err := range new(batch.Codec).Records(page.Entries[0].Payload) {
			if err == nil {
				return key.Decode(r.Value)
			}
		}
	}
	return nil, meta.Errorf(meta.ErrCorrupt, "record %d of stream %s is missing", key.Record, row.Name)
}

// cleanSpans returns the leading blocks that have no open or aborted record.
func cleanSpans(spans []tiering.Located, t *participant.State) []tiering.Located {
	for i := 0; i < len(spans) && t != nil; i++ {
		for j, b := range spans[i].Blocks {
			if !t.Clean(b.FirstOffset, b.NextOffset) {
				spans[i].Blocks = spans[i].Blocks[:j]
				return spans[:i+min(j, 1)]
			}
		}
	}
	return spans
}
