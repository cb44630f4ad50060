package control_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// Snapshots come on schedule, whoever controls; as many as asked for are kept, and those
// that somebody took stay until somebody deletes them.
func TestSnapshotsOnSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		var fail atomic.Int32
		take := func(ctx context.Context, scheduled bool) error {
			if fail.Add(-1) == 0 {
				return meta.Errorf(meta.ErrUnavailable, "the bucket is away")
			}
			row, err := w.cat.Snapshots().Begin(ctx, "b1", 7, scheduled)
			next := row
			next.State = catalog.SnapshotKept
			return errors.Join(err, w.cat.Snapshots().Write(ctx, row, &next))
		}
		w.opt.Schedule = &control.Schedule{
			Every: 20 * time.Minute, Keep: 2,
			Take: func(ctx context.Context) error { return take(ctx, true) },
			Drop: func(ctx context.Context, row catalog.SnapshotRow) error {
				return w.cat.Snapshots().Write(ctx, row, nil)
			},
		}
		rows := func() (scheduled, others int, last time.Time) {
			all, err := w.cat.Snapshots().List(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, row := range all {
				if last = row.Created.Time(); row.Scheduled {
					scheduled++
				} else {
					others++
				}
			}
			return scheduled, others, last
		}
		nodes := w.startAll(brokers("x", "y"))
		for _, n := range nodes {
			n.control(w.cat)
		}
		time.Sleep(19 * time.Minute)
		if n, _, _ := rows(); n != 0 {
			t.Errorf("%d snapshots before the first is due", n)
		}
		time.Sleep(3 * time.Minute)
		if n, _, _ := rows(); n != 1 {
			t.Errorf("%d snapshots after the first was due", n)
		}
		if err := take(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Minute)
		// A snapshot is due at this moment. If it were interrupted, nothing in this test would remove its row.
		synctest.Wait()
		fail.Store(1) // and then the controller goes
		nodes[slices.IndexFunc(nodes, func(n *node) bool { id, _ := w.cat.Elections().Controller(t.Context()); return n.row.ID == id })].stop()
		time.Sleep(23 * time.Minute)
		n, others, last := rows()
		if n != 2 || others != 1 || time.Since(last) > 23*time.Minute {
			t.Errorf("%d and %d by hand, the last one %s ago", n, others, time.Since(last))
		}
	})
}

// A restored cluster has the snapshots of the one before, and soon one of its own.
func TestARestoredClusterTakesASnapshotSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		cluster, err := w.cat.Cluster(t.Context())
		if err == nil {
			err = w.cat.Snapshots().Import(t.Context(), []catalog.SnapshotRow{{
				ID: meta.SnapshotID{Generation: cluster.Generation - 1, Number: 9}, State: catalog.SnapshotKept, Created: meta.MicrosOf(time.Now()),
			}})
		}
		if err != nil {
			t.Fatal(err)
		}
		taken := 0
		w.opt.Schedule = &control.Schedule{Every: 24 * time.Hour, Keep: 2, Take: func(ctx context.Context) error {
			taken++
			row, err := w.cat.Snapshots().Begin(ctx, "b1", 7, true)
			next := row
			next.State = catalog.SnapshotKept
			return errors.Join(err, w.cat.Snapshots().Write(ctx, row, &next))
		}}
		for _, n := range w.startAll(brokers("x")) {
			n.control(w.cat)
		}
		time.Sleep(20 * time.Hour)
		if taken != 1 {
			t.Errorf("%d were taken", taken)
		}
	})
}
