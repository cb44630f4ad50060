package gc

import (
	"testing"
	"time"
)

func TestProofsDoNotOutliveAPossibleRepair(t *testing.T) {
	id, term, now := testShard(), Term{1, 1}, time.Unix(1000, 0)
	for name, event := range map[string]func(*queue){
		"this broker leads again after another": func(q *queue) { q.opened(id, Term{1, 3}, false) },
		"another broker led and hibernated the shard": func(q *queue) {
			q.requestScan(id, now, false)
			found := retiredBy(5)
			found.Garbage = nil
			q.addScanned(q.scanOf(id), Term{1, 2}, found, now)
		},
		"a scan overlaps a repair": func(q *queue) {
			q.requestScan(id, now, false)
			r := q.scanOf(id)
			q.suspend(id)
			q.addScanned(r, term, retiredBy(5), now)
			q.resume(id, now)
			q.addScanned(r, term, retiredBy(5), now)
			q.scanned(r, noteAnswered)
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newQueue(time.Minute)
			q.add(id, term, retiredBy(5), now)
			event(q)
			if objects, scans := q.size(); objects != 0 || scans != 1 {
				t.Errorf("%d objects and %d scans are queued, want 0 and 1", objects, scans)
			}
		})
	}
}
