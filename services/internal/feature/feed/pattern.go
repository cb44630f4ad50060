package feed

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// This file follows changes of a feed's patterns. A source that stops matching keeps its position. If it matches again,
// it skips the records in between, so the position still prevents repeated copies of the earlier ones.

func (f *feed) matches(source meta.StreamName) bool { return f.config.Load().Matches(source.Name) }

// since returns the append time from which a source's records are copied.
func (f *feed) since(source meta.StreamName) meta.Micros {
	return f.config.Load().SinceFor(source.Name)
}

// hadOtherPatterns reports whether a source may have records from a time in which it did not match.
func (f *feed) hadOtherPatterns() bool { return len(f.config.Load().Earlier) > 0 }

// reconfigure applies new patterns, and drops the sources that no longer match.
func (f *feed) reconfigure(config catalog.FeedConfig) {
	f.config.Store(&config)
	for i := range f.routes {
		r := &f.routes[i]
		r.mu.Lock()
		for _, src := range r.sources {
			if src.state != queued && !f.matches(src.id.Stream) { // A worker drops the others.
				r.remove(src)
			}
		}
		r.mu.Unlock()
	}
}

// mayHaveGap reports whether the stored position of a source may precede records that must not be copied.
func (t *task) mayHaveGap() bool {
	return t.hadOtherPatterns() && t.src.Next < min(t.src.first, t.st.End)
}

// skipGap moves the position of a source past the records from before it began to match.
func (t *task) skipGap() error {
	src, known := t.src, t.src.first
	var at meta.Offset
	err := t.unlocked(readTimeout, func(ctx context.Context) (err error) {
		cursor := src.shard.Open()
		defer cursor.Close()
		at, err = cursor.FindTime(ctx, t.since(src.id.Stream))
		if ends, _ := cursor.Ends(); at <= ends.Start && !t.beganLater(src.id.Stream) {
			at = 0 // The records that are gone already count as missed.
		}
		return err
	})
	if err != nil {
		return err
	}
	src.gap = false
	if at = min(at, known, t.st.End); at > src.copied.next {
		src.Next = at
		src.progress = progressFrom(src.Position, true)
		src.dated = false
	}
	return nil
}

// beganLater reports whether a source began to match after the creation of the feed.
func (f *feed) beganLater(source meta.StreamName) bool {
	return f.since(source) > f.config.Load().Since
}

// onlyGap reports whether all records of a source are from before it began to match.
func (f *feed) onlyGap(id meta.ShardID, st *State) bool {
	return f.beganLater(id.Stream) && st.LastTime < f.since(id.Stream)
}

// Began returns the latest time at which a feed has begun to copy a source, or 0. It does not block.
func (s *Service) Began(source meta.StreamName) (latest meta.Micros) {
	for _, f := range (*s.feeds.Load())[source.Namespace] {
		if f.matches(source) {
			latest = max(latest, f.since(source))
		}
	}
	return latest
}
