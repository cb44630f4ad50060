package transaction

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// parallelShards is how many participants of a transaction are called at a time.
	parallelShards = 64
	// The pause between a finisher's attempts doubles from minPause to maxPause.
	minPause, maxPause = 50 * time.Millisecond, 2 * time.Second
	// cutWait is the longest time for which a snapshot holds back commits.
	cutWait = 5 * time.Second
)

// Cut separates the commits that a snapshot holds from the later ones. The zero value means none.
type Cut struct {
	Snapshot meta.SnapshotID
	At       entry.Stamp // The clock of the last decision that it holds, or later.
}

type cut struct {
	Cut
	ready chan struct{} // It is closed when later commits may go on.
	err   error         // It says that they went on too early.
}

// finisher delivers the end marker of one transaction.
type finisher struct {
	state    *State
	cancel   context.CancelFunc
	done     chan struct{}
	finished bool // It is false if done was closed because the machine was unloaded.
}

// wait reports whether the transaction has finished before ctx ends.
func (f *finisher) wait(ctx context.Context) bool {
	select {
	case <-f.done:
		return f.finished
	case <-ctx.Done():
		return false
	}
}

// startFinishers is called when all decisions of the machine are durable.
func (p *partition) startFinishers(ctx context.Context) {
	for _, s := range p.machine.active {
		if !s.Last.Phase.finishing() || p.finishers[s.Last.Number] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		f, cut := &finisher{state: s, cancel: cancel, done: make(chan struct{})}, p.cut
		p.finishers[s.Last.Number] = f
		p.tasks.Go(func() {
			if p.deliver(ctx, s, cut) {
				select {
				case p.finished <- f:
				case <-ctx.Done():
				}
			}
		})
	}
}

// finish takes a finisher's success. The next round stores it, and without that the markers are only sent again.
func (p *partition) finish(f *finisher) {
	if p.finishers[f.state.Last.Number] == f {
		p.machine.finish(f.state.Last.Number)
		p.c.count(f.state)
		f.finished = true
		p.release(f)
	}
}

func (p *partition) release(f *finisher) {
	delete(p.finishers, f.state.Last.Number)
	f.cancel()
	close(f.done)
}

// deliver returns true when every participant has the end marker, and false when ctx ends.
func (p *partition) deliver(ctx context.Context, s *State, c *cut) bool {
	host, t := p.c.opts.Host, &s.Last
	var after Cut
	if c != nil && t.Phase.commits() && t.Decided.Compare(c.At) > 0 {
		<-c.ready
		after = c.Cut
	}
	archive := t.Archive && t.Phase.commits()
	if archive && !p.persist(ctx, s, func() error { return host.ArchiveLog(ctx, p.shard) }) {
		return false
	}
	left := t.Participants
	return p.persist(ctx, s, func() (err error) {
		left, err = eachShard(s, left, func(id meta.ShardID) error {
			if err := host.End(ctx, id, t.endMarker(), after); err != nil || !archive {
				return err
			}
			return host.Archive(ctx, id)
		})
		return err
	})
}

// persist repeats an attempt until it succeeds or ctx ends. A decision cannot be given up.
func (p *partition) persist(ctx context.Context, s *State, attempt func() error) bool {
	for failures := 1; ; failures++ {
		err := attempt()
		if err == nil {
			return true
		}
		p.c.Report(ctx, "a transaction is decided, but cannot be finished yet", fmt.Errorf("%s: %w", s.Name, err))
		if !job.Sleep(ctx, job.Backoff{First: minPause, Max: maxPause}.Delay(failures)) {
			return false
		}
	}
}

// eachShard makes a call for each participant. It returns those whose call has failed, and the first error.
func eachShard(s *State, participants []Participant, call func(meta.ShardID) error) ([]Participant, error) {
	failed := slices.Clone(participants)
	var calls errgroup.Group
	calls.SetLimit(parallelShards)
	for i, p := range participants {
		calls.Go(func() error {
			err := call(p.In(s.Namespace))
			if err == nil {
				failed[i] = Participant{}
			}
			return err
		})
	}
	err := calls.Wait()
	return slices.DeleteFunc(failed, func(p Participant) bool { return p.Stream == "" }), err
}

// fixCut makes later commits wait for those that are finishing now. A repeated call returns the same cut.
func (p *partition) fixCut(snapshot meta.SnapshotID) *cut {
	if p.cut != nil && p.cut.Snapshot == snapshot {
		return p.cut
	}
	c := &cut{Cut: Cut{snapshot, p.machine.now()}, ready: make(chan struct{})}
	var earlier []*finisher
	for _, f := range p.finishers {
		if f.state.Last.Phase.commits() {
			earlier = append(earlier, f)
		}
	}
	p.tasks.Go(func() {
		defer close(c.ready)
		ctx, cancel := context.WithTimeout(context.Background(), cutWait)
		defer cancel()
		for _, f := range earlier {
			if c.err == nil && !f.wait(ctx) {
				c.err = fmt.Errorf("%s: %w", f.state.Name, ErrFinishing)
			}
		}
	})
	p.cut = c
	return c
}
