package gc

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

func testShard() meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "app"}, Incarnation: 1}
}

// retiredBy returns a segment and the superseded manifest that names it.
func retiredBy(mark meta.LSN) tiering.Findings {
	id := tiering.ManifestID{Lineage: 1, Mark: mark}
	return tiering.Findings{Garbage: []tiering.Garbage{
		{Key: "segment", Manifest: id},
		{Key: "manifest", Kind: tiering.GarbageManifest, Manifest: id},
	}}
}

func dueKeys(q *queue, now time.Time) (keys []string) {
	batches, _ := q.due(now, 100)
	for _, b := range batches {
		for _, it := range b.items {
			if it.Kind != tiering.GarbageManifest {
				keys = append(keys, it.Key)
			}
		}
		for _, it := range q.unneeded(b, now) {
			keys = append(keys, it.Key)
		}
	}
	return keys
}

func TestQueueStepByStep(t *testing.T) {
	id, term, start := testShard(), Term{1, 1}, time.Unix(1000, 0)
	q := newQueue(time.Minute)
	want := func(when string, at time.Duration, keys ...string) {
		t.Helper()
		if got := dueKeys(q, start.Add(at)); !slices.Equal(got, keys) {
			t.Fatalf("%s: deletable = %q, want %q", when, got, keys)
		}
	}
	q.add(id, term, retiredBy(5), start)
	want("within the grace", 59*time.Second)
	stale := q.shards[id].items["segment"]
	q.add(id, term, retiredBy(5), start.Add(30*time.Second))
	want("after the grace of the first finding", time.Minute, "segment")
	q.drop(id, stale)
	want("after a drop that was decided before the second finding", time.Minute, "segment")
	q.drop(id, q.shards[id].items["segment"])
	q.requestScan(id, start, false)
	want("while a scan is due", time.Minute)
	q.scanned(q.scanOf(id), noteAnswered)
	want("after the scan", time.Minute, "manifest")
	q.opened(id, Term{1, 2}, false)
	q.abandon(id, term)
	want("in the next epoch", time.Minute, "manifest")
	q.opened(id, Term{2, 3}, false)
	q.add(id, term, retiredBy(5), start)
	want("in the next lineage", time.Hour)
	if q.finish(); len(q.shards) != 0 {
		t.Errorf("%d shards are remembered, want 0", len(q.shards))
	}
}

func TestNoteStaysUntilItsWorkIsDone(t *testing.T) {
	id, now := testShard(), time.Unix(1000, 0)
	q := newQueue(time.Minute)
	want := func(when string, cleared int) {
		t.Helper()
		if got := q.finish(); len(got) != cleared {
			t.Fatalf("%s: notes to clear = %+v, want %d", when, got, cleared)
		}
	}
	q.adoptNote(catalog.GarbageNote{Shard: id, Revision: 7}, now)
	want("before the scan", 0)
	first := q.scanOf(id)
	q.adoptNote(catalog.GarbageNote{Shard: id, Revision: 8}, now)
	q.scanned(first, noteAnswered)
	want("after a scan that began before the note was written again", 0)
	q.add(id, Term{1, 1}, retiredBy(5), now)
	q.scanned(q.scanOf(id), noteAnswered)
	if note, busy := q.outstanding(id); note != 8 || !busy {
		t.Fatalf("outstanding = %d, %t, want 8, true", note, busy)
	}
	want("once the shard hibernates with queued objects", 0)
	q.drop(id, q.shards[id].items["segment"], q.shards[id].items["manifest"])
	want("with an empty queue", 1)
}

func TestRoleFor(t *testing.T) {
	self, other := meta.Member{Broker: "a"}, meta.Member{Broker: "b"}
	served := func(members ...meta.Member) catalog.ShardRow {
		return catalog.ShardRow{State: catalog.ShardServed, Leader: members[0], Members: members}
	}
	for name, c := range map[string]struct {
		row           catalog.ShardRow
		held, serving bool
		want          role
	}{
		"leader":             {served(self, other), true, true, roleLeader},
		"deposed, unaware":   {served(other, self), true, true, roleNone},
		"without a quorum":   {served(self, other), true, false, roleNone},
		"alone, unused":      {served(self), true, false, roleDormant},
		"alone, disk wiped":  {served(self), false, false, roleNone},
		"hibernating":        {catalog.ShardRow{State: catalog.ShardHibernating}, false, false, roleHibernating},
		"undelete under way": {catalog.ShardRow{State: catalog.ShardFilling}, false, false, roleNone},
	} {
		if got := roleFor(c.row, "a", c.held, c.serving); got != c.want {
			t.Errorf("%s: role = %d, want %d", name, got, c.want)
		}
	}
}

func TestEachKeyHasOneOwner(t *testing.T) {
	rows := []catalog.BrokerRow{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	shares := map[meta.BrokerID]int{}
	for k := range 300 {
		owners := 0
		for i, row := range rows {
			if (roster{self: row.ID, others: slices.Delete(slices.Clone(rows), i, i+1)}).owns(fmt.Sprint(k)) {
				owners++
				shares[row.ID]++
			}
		}
		if owners != 1 {
			t.Fatalf("key %d has %d owners, want 1", k, owners)
		}
	}
	if min(shares["a"], shares["b"], shares["c"]) < 70 {
		t.Errorf("shares of 300 keys = %v, want about 100 each", shares)
	}
}

func TestNextAudit(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	ago := func(d time.Duration) meta.Micros { return meta.MicrosOf(now.Add(-d)) }
	for name, c := range map[string]struct {
		stored, want catalog.Audit
		due          bool
	}{
		"running":           {catalog.Audit{After: testShard()}, catalog.Audit{After: testShard()}, true},
		"finished recently": {catalog.Audit{Finished: ago(time.Hour)}, catalog.Audit{Finished: ago(time.Hour)}, false},
		"finished long ago": {catalog.Audit{Finished: ago(auditEvery), Revision: 4}, catalog.Audit{Revision: 4}, true},
		"by a wrong clock":  {catalog.Audit{Finished: ago(-2 * auditEvery)}, catalog.Audit{}, true},
		"inherited since":   {catalog.Audit{Finished: ago(time.Hour), Inherited: 9}, catalog.Audit{}, true},
	} {
		if got, due := nextAudit(c.stored, 0, now); got != c.want || due != c.due {
			t.Errorf("%s: next = %+v, %t, want %+v, %t", name, got, due, c.want, c.due)
		}
	}
}

func TestCheckSchedule(t *testing.T) {
	var s checkSchedule
	var rounds []int
	for last := false; !last; {
		var due bool
		if due, last = s.advance(time.Minute, 10*time.Minute); due {
			rounds = append(rounds, s.age)
			s.passed()
		}
	}
	if want := []int{1, 4, 10}; !slices.Equal(rounds, want) {
		t.Errorf("checks in rounds %v, want %v", rounds, want)
	}
}

func TestAShardsObjectsAreCheckedTogetherInLogOrder(t *testing.T) {
	q, id, now := newQueue(0), testShard(), time.Unix(1000, 0)
	key := func(id meta.ShardID, epoch meta.Epoch, base meta.LSN) string {
		return tiering.SegmentKey{Shard: id, Lineage: 1, Epoch: epoch, Base: base}.String()
	}
	for id.Shard = range 2 {
		q.add(id, Term{1, 2}, tiering.Findings{Garbage: []tiering.Garbage{{Key: key(id, 1, 9)}, {Key: key(id, 2, 1)}}}, now)
	}
	batches, more := q.due(now, 3)
	if len(batches) != 1 || len(batches[0].items) != 2 || !more {
		t.Fatalf("%d shards are due (more: %t), want one with both of its objects, and more", len(batches), more)
	}
	if inLogOrder(batches[0].items); batches[0].items[0].Key != key(batches[0].shard, 2, 1) {
		t.Errorf("the order is %v, want the lower LSN first", batches[0].items)
	}
}
