package cli

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	commitInterval = time.Second
	commitGrace    = 5 * time.Second // for the commits at the end of a read, also after a signal
)

const skipTrimmedHelp = "continue after records that were deleted before the group read them, instead of failing"

// committer commits a group's position in one shard, never ahead of the written output.
type committer struct {
	*recordReader
	committed    uint64        // the group's offset
	takenRecords atomic.Uint64 // the number of records that are known to be taken
}

// consume prints records from the group's position, or from --from if the group has none.
func (r *recordReader) consume(ctx context.Context) error {
	f := r.flags
	asking, cancel := (&remote{wait: f.patience}).bounded(ctx)
	defer cancel()
	s, err := r.client.GetStream(asking, r.name)
	if err != nil {
		return err
	}
	if s.GetShards() > 1 && f.shard < 0 {
		return usage("%s has %d shards, and --group reads one shard: choose it with --shard", r.name, s.GetShards())
	}
	shard := sdk.Shard{Stream: r.name, Number: uint32(max(f.shard, 0)), Incarnation: s.GetIncarnation()}
	positions, err := r.client.Positions(asking, shard, f.group)
	if err != nil {
		return err
	}
	g, start := &committer{recordReader: r}, startOption(r.from)
	if len(positions) > 0 {
		from := positions[0].Next
		g.committed, from.Offset = from.Offset, max(from.Offset, positions[0].Start)
		start = sdk.FromPosition(from)
		if positions[0].BeyondTail && !f.noCommit { // Otherwise the next run would skip what is appended until then.
			r.meter.warnf("the position of group %s was beyond the end of the shard; it continues at offset %d", f.group, from.Offset)
			if _, err := r.client.CommitPosition(asking, r.name, f.group, from, sdk.CommitOptions{Expected: &g.committed}); err != nil {
				return fmt.Errorf(`%w; choose a position with "varve group reset"`, err)
			}
		}
		if n := positions[0].Trimmed; n > 0 {
			gone := unit.Count(n, "record") + " are gone"
			if n == 1 {
				gone = "1 record is gone"
			}
			if !f.skipTrimmed {
				return fmt.Errorf("%s that group %s had not read: add --skip-trimmed to continue at offset %d", gone, f.group, from.Offset)
			}
			r.meter.warnf("%s that group %s had not read; it continues at offset %d", gone, f.group, from.Offset)
			r.out.advance(from) // No record may follow.
		}
	}
	options := append(r.options(), sdk.InShard(shard.Number), sdk.InIncarnation(shard.Incarnation), start)
	if f.noCommit {
		return r.out.copy(r.name, r.client.Read(ctx, r.name, options...))
	}
	return g.read(ctx, append(options, sdk.OnProgress(r.out.advance)))
}

// read prints records, and commits at intervals and at the end.
func (g *committer) read(ctx context.Context, options []sdk.ReadOption) error {
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	// A cancelled commit may still be applied, and the next one would then find an unexpected
	// position. So a commit that is in flight when the read ends is allowed to finish.
	committing, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	var commits sync.WaitGroup
	commits.Go(func() {
		ticker := time.NewTicker(commitInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
			case <-reading.Done():
				return
			}
			_ = g.out.flush() // The read returns the same error.
			next, err := g.taken(reading)
			if errors.Is(err, errNotTaken) && g.watched.closed() {
				stop(err)
			}
			if err != nil {
				continue
			}
			if err := g.commit(committing, next); err != nil && reading.Err() == nil {
				g.commitErr = err
				stop(err)
			}
		}
	})
	err := g.out.copy(g.name, g.client.Read(reading, g.name, options...))
	stop(nil)
	_ = g.out.flush() // Closing the output returns the same error.
	waiting, cancel := withGrace(ctx, commitGrace)
	defer cancel(nil)
	next, notTaken := g.taken(waiting)
	defer time.AfterFunc(commitGrace, func() { giveUp(context.DeadlineExceeded) }).Stop()
	commits.Wait()
	if g.commitErr != nil {
		return g.commitErr
	}
	if notTaken != nil {
		return errNotTaken
	}
	if g.commitErr = g.commit(committing, next); g.commitErr != nil && errors.Is(err, errLimitReached) {
		return g.commitErr
	}
	return errors.Join(err, g.commitErr)
}

// taken returns the position after the last record that was written, once the next program has taken it.
func (g *committer) taken(ctx context.Context) (sdk.Position, error) {
	written := g.out.state()
	if written.records == g.takenRecords.Load() {
		return written.last, nil
	}
	if err := g.watched.awaitTaken(ctx); err != nil {
		return sdk.Position{}, err
	}
	g.takenRecords.Store(written.records)
	return written.last, nil
}

// commit stores a position.
func (g *committer) commit(ctx context.Context, next sdk.Position) error {
	if next.Offset <= g.committed {
		return nil
	}
	_, err := g.client.CommitPosition(ctx, g.name, g.flags.group, next, sdk.CommitOptions{Expected: &g.committed})
	if errors.Is(err, sdk.ErrConditionFailed) {
		return fmt.Errorf("%w; another reader uses this group, or the group was reset", err)
	}
	if err == nil {
		g.committed = next.Offset
	}
	return err
}
