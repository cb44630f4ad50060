package feed

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// This file wakes the hibernating sources that are behind. The first broker does that for all feeds.

const (
	// backlogPage is the most sources of a feed's shard that are woken, or examined, in one pass.
	backlogPage = 256
	// wakers is how many of them are worked on at once.
	wakers = 32
	// stalledAfter is the lag from which an awake source counts against backlogPage.
	stalledAfter = 10 * time.Second
	// The pauses after a pass that has made progress, and after any other.
	backlogPause, stuckPause = 100 * time.Millisecond, 5 * time.Second
)

// workOffBacklog returns when the catalog has no notes.
func (s *Service) workOffBacklog(ctx context.Context) error {
	for ctx.Err() == nil {
		var shards sync.WaitGroup
		var progress atomic.Bool
		lags, pause := map[*feed]*Lag{}, stuckPause
		pages, err := s.readBacklog(ctx, nil)
		for i := 0; i < len(pages) && s.broker.First(); i++ {
			f, err := s.findFresh(ctx, pages[i][0].Feed)
			if err != nil && !errors.Is(err, meta.ErrDeleted) {
				continue
			} else if lags[f] == nil {
				lags[f] = new(Lag)
			}
			lags[f].addNotes(pages[i], s.broker.Now())
			shards.Go(func() { s.workOff(ctx, f, pages[i], &progress) })
		}
		for f := range s.all() {
			f.hibernating.Store(lags[f])
		}
		if shards.Wait(); len(pages) == 0 {
			return err
		} else if progress.Load() {
			pause = backlogPause
		}
		job.Sleep(ctx, pause)
	}
	return nil
}

func (s *Service) readBacklog(ctx context.Context, feed *catalog.StreamRow) (pages [][]catalog.FeedBacklog, _ error) {
	for page, err := range s.catalog.FeedBacklogs(ctx, feed, backlogPage) {
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	return pages, nil
}

// workOff handles notes of one shard of a feed, which is nil if it was deleted.
func (s *Service) workOff(ctx context.Context, f *feed, notes []catalog.FeedBacklog, progress *atomic.Bool) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var work errgroup.Group
	work.SetLimit(wakers)
	ready := sync.OnceValue(func() bool { return f.routes[notes[0].Feed.Shard].accepts() })
	for _, note := range notes {
		if f != nil && note.Source != (meta.ShardID{}) && !ready() {
			continue
		}
		work.Go(func() (err error) {
			finished := true
			switch {
			case f == nil, s.Twins.NoSweep && note.Source == meta.ShardID{}:
			case note.Source == meta.ShardID{}:
				finished, err = f.sweepPage(ctx, note.Revision)
			default:
				err = f.wake(ctx, note)
			}
			if err == nil && finished {
				err = s.catalog.RemoveFeedBacklog(ctx, note)
			}
			progress.CompareAndSwap(false, err == nil)
			return err
		})
	}
	if err := work.Wait(); err != nil && s.running.Err() == nil && !errors.Is(err, errUnjudged) {
		s.metrics.failures.Inc()
		s.log.Warn("waking a source of a feed failed; trying again", "feed", notes[0].Feed.Stream.String(), "error", err)
	}
}

// accepts reports whether the route's shard takes copies, and keeps up with the sources that are awake.
func (r *route) accepts() bool {
	reply, err := r.call(Message{Feed: r.id}, callTimeout)
	if reply.Failure != "" {
		err = errors.New(reply.Failure)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlogErr = err
	stalled, before := 0, r.broker.Now()-meta.Micros(stalledAfter.Microseconds())
	for _, src := range r.sources {
		if src.state != waiting && src.oldest < before {
			stalled++
		}
	}
	return err == nil && stalled < backlogPage
}

// wake gives a source a leader, or reports its records as missed if it was deleted.
func (f *feed) wake(ctx context.Context, note catalog.FeedBacklog) error {
	_, err := f.broker.Lead(ctx, note.Source)
	if _, led := errors.AsType[*meta.NotLeader](err); led || err == nil {
		// The answer may be from the replicas that have just hibernated.
		var row catalog.ShardRow
		if row, err = f.catalog.Shard(ctx, note.Source); err == nil && row.State == catalog.ShardHibernating {
			err = errUnjudged
		}
	}
	if !isGone(err) {
		return err
	} else if note.Next >= note.Tail {
		return nil
	}
	part := Part{Source: Source{note.Source, note.Lineage}, From: note.Next, Next: note.Tail, Floor: note.Floor, Deleted: true}
	reply, err := f.routes[note.Feed.Shard].call(Message{Feed: note.Feed, Parts: []Part{part}}, callTimeout)
	if err == nil && reply.Next[0] == 0 {
		return errUnjudged
	}
	return err
}

func isGone(err error) bool {
	return errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted)
}

// sweep is how far the sources of a restored feed have been examined. Another broker would begin again.
type sweep struct {
	note    catalog.Revision
	pattern int
	after   string
}

// sweepPage adds notes for some hibernating sources that are behind, and reports whether it has seen the last.
func (f *feed) sweepPage(ctx context.Context, note catalog.Revision) (finished bool, _ error) {
	at, patterns := &f.sweep, f.row.Config.Feed.List()
	if at.note != note {
		*at = sweep{note: note}
	} else if at.pattern == len(patterns) {
		return true, nil
	}
	own, err := f.catalog.Shards(ctx, f.row)
	if err != nil || len(own) != len(f.routes) {
		return false, err
	}
	prefix, _, _ := strings.Cut(patterns[at.pattern], "*")
	rows, next, err := f.catalog.Streams(ctx, f.row.Name.Namespace, prefix, at.after, backlogPage)
	var work errgroup.Group
	work.SetLimit(wakers)
	for _, row := range rows {
		for n := uint32(0); n < row.Shards && !row.Config.IsFeed() && f.row.Config.Feed.Matches(row.Name.Name); n++ {
			work.Go(func() error { return f.examine(row.Shard(n), own[f.routeOf(row.Name).id.Shard]) })
		}
	}
	if err = errors.Join(err, work.Wait()); err != nil {
		return false, err
	}
	if at.after = next; next == "" {
		at.pattern++
	}
	return at.pattern == len(patterns), nil
}

// examine adds a note for a source, unless it hibernates and a feed's shard has all of its copies.
func (f *feed) examine(id meta.ShardID, own catalog.ShardRow) error {
	ctx, cancel := context.WithTimeout(f.ctx, readTimeout)
	defer cancel()
	st, err := f.broker.Hibernating(ctx, id, f.routeOf(id.Stream).position)
	if err != nil || st == nil {
		st = &State{LastTime: f.broker.Now()} // Its leader finds out.
	} else if p, _ := st.position(); !f.owed(st) {
		if p.Archived == 0 {
			return nil
		}
		if kept, err := f.broker.Continues(ctx, own.ID, p.Lineage, own.Lineage, p.Archived); kept || err != nil {
			return err
		}
	}
	return f.catalog.AddFeedBacklog(f.ctx, f.note(id, st))
}
