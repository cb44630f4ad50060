package kafkacheck

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/check"
)

// run is a history of one partition, with its stored records.
type run struct {
	History
	stored []check.Record
}

func records(values ...string) (all []check.Record) {
	for i, v := range values {
		all = append(all, check.Record{Offset: uint64(i), Value: v})
	}
	return all
}

// correctRun has the commit of 1 before the faults, of 2 during them, and of 4 after them.
func correctRun() *run {
	r := &run{History: History{FaultsBegan: 20, FaultsEnded: 70}, stored: records("a", "b", "c", "d")}
	for i, at := range []time.Duration{1, 21, 23, 71} {
		r.Appends = append(r.Appends, check.Append{Value: r.stored[i].Value, Outcome: check.Acked, Offset: uint64(i), Called: at, Returned: at + 1})
	}
	r.Reads = []check.Read{{Records: records("a", "b", "c")}, {Records: records("a", "b", "c", "d")[2:]}}
	r.position(NoPosition, 5)
	r.commit(1, 10, true)
	r.commit(2, 30, true)
	r.commit(4, 80, true)
	r.position(4, 90)
	return r
}

func (r *run) commit(offset int64, at time.Duration, acked bool) {
	r.Commits = append(r.Commits, Commit{Offset: offset, Acked: acked, Called: at, Returned: at + 2})
}

func (r *run) position(offset int64, at time.Duration) {
	r.Positions = append(r.Positions, Position{Offset: offset, Called: at, Returned: at + 2})
}

func (r *run) check() error { return Check(&r.History, [][]check.Record{r.stored}) }

func TestCheckAcceptsCorrectHistories(t *testing.T) {
	for name, change := range map[string]func(*run){
		"plain":                                 func(*run) {},
		"old position during a commit":          func(r *run) { r.position(1, 31) },
		"new position during a commit":          func(r *run) { r.position(2, 29) },
		"concurrent positions":                  func(r *run) { r.position(2, 30); r.position(1, 31) },
		"refused commit of a former owner":      func(r *run) { r.commit(1, 40, false) },
		"unknown commit that was not stored":    func(r *run) { r.commit(3, 40, false); r.position(2, 50) },
		"unknown commit that was stored late":   func(r *run) { r.commit(3, 40, false); r.position(2, 50); r.position(3, 60) },
		"next owner replaces an unknown commit": func(r *run) { r.commit(4, 40, false); r.position(4, 45); r.commit(3, 50, true); r.position(3, 55) },
		"commit of another partition":           func(r *run) { r.Commits = append(r.Commits, Commit{Partition: 1, Offset: 9, Acked: true}) },
	} {
		r := correctRun()
		change(r)
		if err := r.check(); err != nil {
			t.Errorf("%s: Check = %v, want nil", name, err)
		}
	}
}

func TestCheckFindsEachViolation(t *testing.T) {
	for want, change := range map[string]func(*run){
		`lost: "d" was acknowledged`:                 func(r *run) { r.stored = r.stored[:3] },
		`duplicated: "d"`:                            func(r *run) { r.stored = records("a", "b", "c", "d", "d") },
		`"b" was acknowledged at offset 1 and is at`: func(r *run) { r.stored = records("a", "c", "b", "d") },
		"behind a later one":                         func(r *run) { r.Appends[1], r.Appends[2] = r.Appends[2], r.Appends[1] },
		`invented: "e"`:                              func(r *run) { r.stored = records("a", "b", "c", "d", "e") },
		`a reader saw "x"`:                           func(r *run) { r.Reads[0].Records[1].Value = "x" },
		"saw offset 2 after 0":                       func(r *run) { r.Reads[0].Records = slices.Delete(r.Reads[0].Records, 1, 2) },
		"offset 1 was delivered to no member":        func(r *run) { r.Reads[0].Records = records("a") },
		"accepted after the commit of 2":             func(r *run) { r.commit(1, 40, true) },
		"was 1 at 40ns, below the commit of 2":       func(r *run) { r.position(1, 40) },
		"was -1 at 15ns, below the commit of 1":      func(r *run) { r.position(NoPosition, 15) },
		"was 3 at 42ns, which no member had":         func(r *run) { r.position(3, 40); r.commit(3, 50, true) },
		"went back from 3":                           func(r *run) { r.commit(3, 40, false); r.position(3, 50); r.position(2, 60) },
		"before the faults":                          func(r *run) { r.Commits[0].Acked = false },
		"sent after the faults":                      func(r *run) { r.Appends[3].Outcome = check.Unknown },
		"had it until 9ns":                           func(r *run) { r.Ownerships = []*Ownership{{Assigned: 1, Revoked: 9}, {Assigned: 8}} },
		"offset 3 was delivered to no member":        func(r *run) { r.Ownerships = []*Ownership{{Read: r.Reads[0]}} },
		"did not reach the end":                      func(r *run) { r.Positions = r.Positions[:1] },
		"a client's error":                           func(r *run) { r.Errors = []string{"a client's error"} },
	} {
		r := correctRun()
		change(r)
		if got := fmt.Sprint(r.check()); !strings.Contains(got, want) {
			t.Errorf("Check = %s, want an error with %q", got, want)
		}
	}
}
