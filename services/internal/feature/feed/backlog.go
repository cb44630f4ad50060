package feed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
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
	// examiners is how many of them are examined at once, and how many notes of a deleted feed are removed at once.
	examiners = 32
	// stalledAfter is the lag from which an awake source counts against backlogPage.
	stalledAfter = 10 * time.Second
	// reportAttempts is how often one task sends the part of a deleted source. The pauses add up to 2.5 seconds.
	reportAttempts = 8
	// The pauses after a pass that has left more to do, and after any other while there are notes.
	backlogPause, stuckPause = 100 * time.Millisecond, 5 * time.Second
)

// backlogScan goes through the notes of the catalog, one page of each feed shard in a pass. It begins again at the end
// of a shard's notes, so those whose sources cannot be woken hide no others.
type backlogScan struct {
	*Service
	last  map[meta.ShardID]catalog.FeedBacklog // By feed shard: the note after which its next page begins.
	rest  map[meta.ShardID]time.Time           // Until when a shard with several pages is left alone after its last one.
	swept map[meta.ShardID]bool                // The shards whose sweep has advanced since their first page.
	notes bool                                 // The last pass found some.
	more  bool                                 // It has left pages, or a part of a sweep.
}

func (s *Service) runBacklog(ctx context.Context) error {
	scan := &backlogScan{Service: s, rest: map[meta.ShardID]time.Time{}, swept: map[meta.ShardID]bool{}}
	changes := job.Changes(s.catalog.Changed, catalog.AreaFeedBacklog)
	return job.Periodic{
		Name: job.Feeds, Pass: scan.pass, Next: scan.next, Delay: job.UntilWoken, Spacing: backlogPause,
		Retry: job.Backoff{First: time.Second, Max: stuckPause},
		Await: func(ctx context.Context) error {
			if scan.notes && !s.broker.First() { // It only has to notice when it becomes the first.
				<-ctx.Done()
				return nil
			}
			return changes(ctx)
		},
	}.Run(ctx)
}

func (b *backlogScan) next() time.Duration {
	switch {
	case b.more:
		return backlogPause
	case b.notes:
		return stuckPause
	}
	return 0
}

// pageResult is what a pass has done for one feed shard.
type pageResult struct {
	last     *catalog.FeedBacklog // It is nil if the page was the shard's last.
	advanced bool                 // A sweep has examined more sources.
	err      error
}

func (b *backlogScan) pass(ctx context.Context) error {
	pages, err := b.readBacklog(ctx, nil)
	if err != nil {
		return err
	}
	b.notes = len(pages) > 0
	if !b.broker.First() {
		pages = nil
	}
	maps.DeleteFunc(b.rest, func(_ meta.ShardID, until time.Time) bool { return !time.Now().Before(until) })
	var shards sync.WaitGroup
	lags, results := map[*feed]*Lag{}, make([]pageResult, len(pages))
	for i, page := range pages {
		f, err := b.findFresh(ctx, page[0].Feed)
		if err != nil && !errors.Is(err, meta.ErrDeleted) {
			results[i].err = err
			continue
		}
		if lags[f] == nil {
			lags[f] = new(Lag)
		}
		lags[f].addNotes(page, b.broker.Now())
		if _, resting := b.rest[page[0].Feed]; !resting {
			shards.Go(func() { results[i] = b.workOff(ctx, f, page) })
		}
	}
	for f := range b.all() {
		f.hibernating.Store(lags[f])
	}
	shards.Wait()
	resumed := b.last
	b.last = map[meta.ShardID]catalog.FeedBacklog{}
	b.more = false
	for i, r := range results {
		if r.advanced {
			b.swept[pages[i][0].Feed] = true
		}
		if r.last != nil {
			b.last[r.last.Feed] = *r.last
		}
		b.more = b.more || r.last != nil || r.advanced
		if r.err != nil && ctx.Err() == nil {
			b.metrics.failures.Inc()
			err = r.err
		}
	}
	for shard := range resumed {
		if _, continues := b.last[shard]; !continues && !b.swept[shard] { // Otherwise two such shards could keep each other going for ever.
			b.rest[shard] = time.Now().Add(stuckPause)
		}
	}
	maps.DeleteFunc(b.swept, func(shard meta.ShardID, _ bool) bool {
		_, continues := b.last[shard]
		return !continues
	})
	if b.more && err != nil {
		b.copies.Note(ctx, err)
		b.copies.Log(ctx, err)
		return nil // The back-off after one shard's failure would slow the others down.
	}
	return err
}

func (s *Service) readBacklog(ctx context.Context, feed *catalog.StreamRow) (pages [][]catalog.FeedBacklog, _ error) {
	for page, err := range s.catalog.FeedBacklogs().Oldest(ctx, feed, backlogPage) {
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	return pages, nil
}

// workOff handles the next page of a feed shard's notes, given the first one. The feed is nil if it was deleted.
func (b *backlogScan) workOff(ctx context.Context, f *feed, notes []catalog.FeedBacklog) (r pageResult) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if f == nil {
		return pageResult{err: b.removeNotes(ctx, notes)}
	}
	shard := notes[0].Feed
	if last, resumes := b.last[shard]; resumes {
		later, err := b.catalog.FeedBacklogs().After(ctx, last, backlogPage)
		if err != nil {
			return pageResult{err: err}
		}
		notes = later
	}
	ready := sync.OnceValue(f.routes[shard.Shard].accepts)
	complete := len(notes) == backlogPage
	for _, note := range notes {
		switch {
		case note.Source == meta.ShardID{}:
			r.err = f.advanceSweep(ctx, note)
			r.advanced = r.err == nil
		case !ready():
			complete = false
		case b.broker.Wake(ctx, sourceKey{note.Feed, note.Source}, f.wakeTask(note)) != nil:
			r.last = &note // The queue is slow, which must not keep the other feeds from their next pass.
			return r
		}
	}
	if complete {
		r.last = &notes[len(notes)-1]
	}
	return r
}

func (s *Service) removeNotes(ctx context.Context, notes []catalog.FeedBacklog) error {
	var work errgroup.Group
	work.SetLimit(examiners)
	for _, note := range notes {
		work.Go(func() error { return s.catalog.FeedBacklogs().Remove(ctx, note) })
	}
	return work.Wait()
}

// sourceKey identifies the waking of a source in the broker's queue.
type sourceKey struct{ feed, source meta.ShardID }

func (k sourceKey) String() string {
	return fmt.Sprintf("waking shard %s for feed %s", k.source, k.feed.Stream)
}

// wakeTask returns the task that wakes the source of a note, and then removes the note.
func (f *feed) wakeTask(note catalog.FeedBacklog) job.Task {
	return func(ctx context.Context) error {
		if f.ctx.Err() != nil {
			return nil // The feed was deleted.
		}
		err := f.wake(ctx, note)
		if err == nil {
			err = f.catalog.FeedBacklogs().Remove(ctx, note)
		}
		if errors.Is(err, errUnjudged) {
			return job.ErrAgain
		}
		if err != nil && f.ctx.Err() == nil {
			f.metrics.failures.Inc()
		}
		return err
	}
}

// advanceSweep examines the next sources of a restored feed, and removes the note after the last.
func (f *feed) advanceSweep(ctx context.Context, note catalog.FeedBacklog) error {
	if !f.Twins.NoSweep {
		finished, err := f.sweepPage(ctx, note.Revision)
		if err != nil {
			return err
		}
		if !finished {
			return nil
		}
	}
	return f.catalog.FeedBacklogs().Remove(ctx, note)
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
	return f.routes[note.Feed.Shard].report(ctx, part)
}

// report sends the part of a deleted source until the feed's leader has read enough copies to judge it. The back-off of
// the queue cannot do that, because the feed may hibernate in between, which drops its index.
func (r *route) report(ctx context.Context, part Part) error {
	for failures := 0; failures < reportAttempts && ctx.Err() == nil; failures++ {
		reply, err := r.call(Message{Feed: r.id, Parts: []Part{part}}, callTimeout)
		if err != nil {
			return err
		}
		if reply.Next[0] != 0 {
			return nil
		}
		job.Sleep(ctx, retryDelay(failures))
	}
	return errUnjudged
}

func isGone(err error) bool {
	return errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted)
}

// sweep is how far the sources of a restored feed have been examined. Another broker would begin again.
type sweep struct {
	note    meta.Revision
	config  *catalog.FeedConfig
	pattern int
	after   string
}

// sweepPage adds notes for some hibernating sources that are behind, and reports whether it has seen the last.
func (f *feed) sweepPage(ctx context.Context, note meta.Revision) (finished bool, _ error) {
	at, config := &f.sweep, f.config.Load()
	patterns := config.Patterns
	if at.note != note || at.config != config {
		*at = sweep{note: note, config: config}
	} else if at.pattern == len(patterns) {
		return true, nil
	}
	own, err := f.catalog.Shards().Of(ctx, f.row)
	if err != nil || len(own) != len(f.routes) {
		return false, err
	}
	prefix, _, _ := strings.Cut(patterns[at.pattern], "*")
	rows, next, err := f.catalog.Streams().List(ctx, f.row.Name.Namespace, prefix, at.after, backlogPage)
	var work errgroup.Group
	work.SetLimit(examiners)
	for _, row := range rows {
		for n := uint32(0); n < row.Shards && !row.Config.IsFeed() && config.Matches(row.Name.Name); n++ {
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
	} else if p, _ := st.position(); !f.owed(id, st) {
		if p.Archived == 0 {
			return nil
		}
		if kept, err := f.broker.Continues(ctx, own.ID, p.Lineage, own.Lineage, p.Archived); kept || err != nil {
			return err
		}
	}
	return f.catalog.FeedBacklogs().Add(f.ctx, f.note(id, st))
}
