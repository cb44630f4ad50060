package feed

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// This file decides what a source that is about to hibernate still owes its feeds.

// retireWait is how long a hibernation waits for a source that makes no progress.
const retireWait = 30 * time.Second

// retirement is a hibernation that waits for a source.
type retirement struct {
	since  time.Time // Of its beginning, or of the source's last progress.
	resume func()
}

// Finishing reports whether a source should not hibernate yet, because it will soon have caught up. Resume is
// called when it has.
func (s *Service) Finishing(id meta.ShardID, resume func()) (soon bool) {
	for r := range s.routesOf(id.Stream) {
		r.mu.Lock()
		if src := r.sources[id]; src != nil {
			if src.retired == nil {
				src.retired = &retirement{since: time.Now()}
			}
			src.retired.resume = resume
			r.hurry(src)
			soon = soon || s.Twins.HoldSource || r.delays(src)
		}
		r.mu.Unlock()
	}
	return soon
}

// Delays reports whether the hibernation of a source still waits after [Service.Finishing]. It does not call the shard.
func (s *Service) Delays(id meta.ShardID) (waits bool) {
	for r := range s.routesOf(id.Stream) {
		r.mu.Lock()
		waits = waits || r.delays(r.sources[id])
		r.mu.Unlock()
	}
	return waits
}

// delays is [Service.Delays] for one feed. r.mu is held.
func (r *route) delays(src *source) bool {
	return src != nil && src.retired != nil && r.err == nil && time.Since(src.retired.since) < retireWait
}

// Backlog returns the notes with which a source must hibernate. The rows are those of its namespace's feeds. They
// must have been read after its last append.
func (s *Service) Backlog(ctx context.Context, rows []catalog.StreamRow, id meta.ShardID, shard Shard) (notes []catalog.FeedBacklog, _ error) {
	for _, row := range rows {
		if !row.Config.Feed.Matches(id.Stream.Name) || s.Twins.NoBacklog {
			continue
		}
		f, err := s.findFresh(ctx, row.Shard(0))
		if err == nil && !f.config.Load().Equal(row.Config.Feed) {
			err = s.Refresh(ctx)
		}
		if err != nil {
			return nil, err
		}
		st, err := shard.State(f.routeOf(id.Stream).position)
		if err != nil {
			return nil, err
		}
		if p, _ := st.position(); f.owed(id, &st) || p.unverified(st.Lineage) {
			notes = append(notes, f.note(id, &st))
		}
	}
	return notes, nil
}

// Owes reports whether a replica that does not lead shows work for a feed.
func (s *Service) Owes(id meta.ShardID, shard Shard) bool {
	for r := range s.routesOf(id.Stream) {
		st, _ := shard.State(r.position) // The error only says that it does not lead.
		if p, _ := st.position(); r.owed(id, &st) || p.unverified(st.Lineage) {
			return true
		}
	}
	return false
}

// owed reports whether a source may have records whose copies are not archived.
func (f *feed) owed(id meta.ShardID, st *State) bool {
	if p, found := st.position(); found {
		return (p.Next < st.Tail || p.Floor != closed) && !f.onlyGap(id, st)
	}
	return st.Tail > 0 && st.LastTime >= f.since(id.Stream)
}

// precedes reports whether the feed matched a source when that was created. An incarnation is about that time.
func (f *feed) precedes(source meta.ShardID) bool {
	return f.row.Incarnation <= source.Incarnation && (!f.beganLater(source.Stream) || f.since(source.Stream) <= meta.Micros(source.Incarnation))
}

// guessStart returns the first uncopied offset of a source that has no position and cannot be read.
func (f *feed) guessStart(id meta.ShardID, st *State) meta.Offset {
	switch {
	case !f.owed(id, st):
		return st.Tail
	case f.precedes(id):
		return 0
	}
	return st.Tail - max(st.Stranded, 1)
}

// note describes a source that is behind.
func (f *feed) note(id meta.ShardID, st *State) catalog.FeedBacklog {
	r := f.routeOf(id.Stream)
	p, found := st.position()
	if !found {
		p.Next = f.guessStart(id, st)
	}
	note := catalog.FeedBacklog{Feed: r.id, Source: id, Oldest: st.LastTime, Lineage: st.Lineage, Next: p.Next, Tail: st.Tail, Floor: p.Floor}
	r.mu.Lock()
	defer r.mu.Unlock()
	if src := r.sources[id]; src != nil && src.loaded {
		note.Oldest, note.Next, note.Floor = src.oldest, src.copied.next, src.copied.at
	}
	return note
}
