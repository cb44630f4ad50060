package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Schedule says how often a snapshot is taken by itself, and how many such are kept.
type Schedule struct {
	Every time.Duration
	Keep  int
	Take  func(ctx context.Context) error
	Drop  func(ctx context.Context, row catalog.SnapshotRow) error
}

// scheduleLook is after how long the schedule is looked at again at the latest, and after a
// failure.
const scheduleLook = time.Minute

// schedule takes snapshots when they are due, and drops the oldest that were taken so.
// Others count as well for when the next is due.
func (t *term) schedule(ctx context.Context) error {
	var next time.Duration
	return job.Periodic{
		Name: job.Snapshot, Next: func() time.Duration { return next }, Patience: time.Hour,
		Pass: func(ctx context.Context) (err error) {
			next, err = t.keepSchedule(ctx)
			return err
		},
	}.Run(ctx)
}

// keepSchedule does what is due, and returns when to look again.
func (t *term) keepSchedule(ctx context.Context) (time.Duration, error) {
	s, now := t.Schedule, meta.MicrosOf(t.Now())
	rows, _, rowsErr := t.cat.Snapshots().Checked(ctx)
	cluster, clusterErr := t.cat.Cluster(ctx)
	start, startErr := t.cat.Snapshots().ScheduleStart(ctx, now)
	err := errors.Join(rowsErr, clusterErr, startErr)
	if final(err) {
		return 0, job.End(err)
	}
	if err != nil {
		return scheduleLook, fmt.Errorf("reading the schedule of snapshots: %w", err)
	}
	wait := s.due(rows, cluster.Generation, start, now)
	if wait == 0 {
		wait = scheduleLook
		if err := s.Take(ctx); err != nil {
			return scheduleLook, fmt.Errorf("taking a scheduled snapshot: %w", err)
		}
	}
	for _, row := range s.spare(rows, cluster.Generation) {
		if err := s.Drop(ctx, row); err != nil {
			return min(wait, scheduleLook), fmt.Errorf("deleting scheduled snapshot %s: %w", row.ID, err)
		}
	}
	return min(wait, scheduleLook), nil
}

// due is how long it is to the next snapshot. Without any, the first one is due once the
// schedule has existed for as long; so it is where the clock was set far back. A restored
// cluster takes its first one soon: only that tells a later restore what this one left behind.
func (s *Schedule) due(rows []catalog.CheckedSnapshot, generation uint32, start, now meta.Micros) time.Duration {
	age := time.Duration(now-start) * time.Microsecond
	if n := len(rows); n > 0 {
		if rows[n-1].State == catalog.SnapshotTaking {
			return scheduleLook
		}
		if rows[n-1].ID.Generation < generation {
			return max(scheduleLook-age, 0)
		}
		if last := time.Duration(now-rows[n-1].Created) * time.Microsecond; last >= -s.Every {
			age = last
		}
	}
	return max(s.Every-age, 0)
}

// spare returns the scheduled snapshots beyond those to be kept. The last one that has passed its verification
// stays too, and so does the last such one that is atomic. Those from before a restore stay until they are verified.
func (s *Schedule) spare(rows []catalog.CheckedSnapshot, generation uint32) (spare []catalog.SnapshotRow) {
	newer, passed, atomic := 0, false, false
	for _, r := range slices.Backward(rows) {
		if !r.Scheduled || r.State != catalog.SnapshotKept {
			continue
		}
		if r.Passed() && (!passed || !atomic && !r.NotAtomic) {
			passed, atomic = true, !r.NotAtomic
		} else if newer >= s.Keep && (r.Checked || atomic || r.ID.Generation == generation) {
			spare = append(spare, r.SnapshotRow)
		}
		newer++
	}
	return spare
}
