package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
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
	s, began := t.Schedule, time.Now()
	for ctx.Err() == nil {
		rows, err := t.cat.Snapshots(ctx)
		cluster, e := t.cat.Cluster(ctx)
		verified, unread := t.cat.Verified(ctx)
		if err = errors.Join(err, e, unread); final(err) {
			return err
		}
		wait := scheduleLook
		if err == nil {
			if wait = s.due(rows, cluster.Generation, began, meta.MicrosOf(t.Now())); wait == 0 {
				err, wait = s.Take(ctx), scheduleLook
			}
		}
		for _, row := range s.spare(rows, verified) {
			if err == nil {
				err = s.Drop(ctx, row)
			}
		}
		if err != nil && ctx.Err() == nil {
			t.Logger.Warn("cannot take or delete a scheduled snapshot; retrying", "error", err)
		}
		pause(ctx, min(wait, scheduleLook))
	}
	return nil
}

// due is how long it is to the next snapshot. Without any, the first one is due once the
// controller has been elected for as long; so it is where the clock was set back. A restored
// cluster takes its first one soon: only that tells a later restore what this one left behind.
func (s *Schedule) due(rows []catalog.SnapshotRow, generation uint32, began time.Time, now meta.Micros) time.Duration {
	age := time.Since(began)
	if n := len(rows); n > 0 {
		if rows[n-1].State == catalog.SnapshotTaking {
			return scheduleLook
		}
		if rows[n-1].ID.Generation < generation {
			return max(scheduleLook-age, 0)
		}
		if last := time.Duration(now-rows[n-1].Created) * time.Microsecond; last >= 0 {
			age = last
		}
	}
	return max(s.Every-age, 0)
}

// spare are the scheduled snapshots beyond those to be kept. The last verified one stays while later ones
// fail their verification. If they are not checked at all, it stays for one more period.
func (s *Schedule) spare(rows []catalog.SnapshotRow, v catalog.Verified) []catalog.SnapshotRow {
	rows = slices.DeleteFunc(slices.Clone(rows), func(r catalog.SnapshotRow) bool {
		return !r.Scheduled || r.State != catalog.SnapshotKept
	})
	spare := rows[:max(len(rows)-s.Keep, 0)]
	sound := slices.IndexFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID.Compare(v.Snapshot) > 0 }) - 1
	if sound >= 0 && sound < len(spare) && (v.Checked.Compare(v.Snapshot) > 0 || sound == len(spare)-1) {
		return slices.Delete(spare, sound, sound+1)
	}
	return spare
}
