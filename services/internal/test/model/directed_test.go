package model

import (
	"strings"
	"testing"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/feature/feed"
)

// directed returns a history of one step, which has quick jobs and allows pushes.
func directed(do func(*run)) history { return history{seed: 1, steps: []step{{do, 1}}} }

func mustPass(t *testing.T, h history) {
	t.Helper()
	if result := playInMemory(t, h); result.failure != nil {
		t.Errorf("the history fails:\n%v", result)
	}
}

// Rows: F1, F2, F3, F4, F5
func TestFeedMutationsAreCaught(t *testing.T) {
	for _, test := range []struct {
		name, event, want string
		twins             feed.Twins
	}{
		{"F1", "restart", "repeats or reorders", feed.Twins{EmptyIndex: true}},
		{"F2", "hibernation", "does not hibernate", feed.Twins{HoldSource: true}},
		{"F3", "hibernation", "the feed %s lacks", feed.Twins{NoBacklog: true}},
		{"F4 trim", "trim", "accounts for too few", feed.Twins{NoCount: true}},
		{"F4 delete", "delete", "accounts for too few", feed.Twins{NoCount: true}},
		{"F5", "restore", "the feed %s lacks", feed.Twins{NoSweep: true}},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := directed(func(r *run) { r.stallFeedDuring(test.event) })
			mustPass(t, h)
			h.twins = test.twins
			if result := playInMemory(t, h); result.failure == nil || !strings.Contains(result.failure.kind, test.want) {
				t.Errorf("with %+v, want a failure with %q:\n%v", test.twins, test.want, result)
			}
		})
	}
}

// Rows: F2, F3, F4
func TestStalledFeedAccountsForEveryRecord(t *testing.T) {
	for _, event := range []string{"quota", "compaction", "expiry", "retention"} {
		t.Run(event, func(t *testing.T) { mustPass(t, directed(func(r *run) { r.stallFeedDuring(event) })) })
	}
}

// Rows: P1, P2, P3
func TestPushOutlastsARestartARestoreAndAnUndelete(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		s := r.createIn("default", false)
		r.addPush(s, true)
		id := r.snapshot()
		r.rotateSecret(s)
		r.restartAll()
		r.checkAll()
		r.restoreTo(id)
		r.resumePushes()
		r.writeForPush(r.streams[s.name]) // These jobs have the offsets of discarded ones.
		r.checkAll()
		id = r.snapshot()
		r.undeleteFrom(id, r.snapshots[id].streams[s.name])
	}))
}

// mustReach is mustPass for a history that is meant to cause some situations.
func mustReach(t *testing.T, h history, situations ...string) {
	t.Helper()
	result := playInMemory(t, h)
	if result.failure != nil {
		t.Fatalf("the history fails:\n%v", result)
	}
	for _, situation := range situations {
		if !result.called[situation] {
			t.Errorf("the history has not reached this situation: %s\n%v", situation, result)
		}
	}
}

// Rows: F1
func TestFeedFailsOverWithUnconfirmedCopiesAndPartialPages(t *testing.T) {
	mustReach(t, directed(func(r *run) {
		r.failOverFeedBy("restart", false)
		r.failOverFeedBy("kill", true)
	}), unconfirmedCopies, splitBatch)
}

// pushedFeed creates a stream, and a feed of its namespace with a push.
func (r *run) pushedFeed(p push, timeout time.Duration) (s, f *stream) {
	r.ensureNamespace("default")
	s, f = r.createIn("default", false), newStream("default/all", 1)
	f.feed = &v1.Feed{Patterns: []string{"*"}}
	r.addFeed(f)
	r.startPush(f, p, timeout)
	return s, f
}

// Rows: P1, P2, P3
func TestPushOfAFeedKeepsItsIDsAndSkipsCopies(t *testing.T) {
	mustReach(t, directed(func(r *run) {
		s, f := r.pushedFeed(push{ordered: true, filter: otherKinds, token: "token"}, 2*time.Second)
		r.writeJobs(s, 0, 2, "b", 0)
		r.writeJobs(s, 0, 2, "a", 10*time.Second)
		r.cancelCopy(f)
		id := r.uncheckedSnapshot(false)
		r.writeJobs(s, 0, 2, "a", 0)
		r.checkAll()
		r.restoreTo(id) // The delayed jobs are pushed again, and new records get the offsets of discarded ones.
		r.resumePushes()
		f = r.streams[f.name]
		r.undeleteSource(f)
		r.heal()
		r.purgeSource(f)
	}), pushedCopy)
}

// Rows: P1
func TestSlowCallsOfAKeyDoNotOverlapThroughGracefulRestarts(t *testing.T) {
	mustReach(t, directed(func(r *run) {
		s, _ := r.pushedFeed(push{ordered: true}, 8*time.Second)
		r.startPush(s, push{}, 2*time.Second)
		r.writeJobs(s, 0, 4, slow, 0)
		r.restartGracefully()
		r.writeJobs(s, 0, 23, "", 0)
	}), refusedCall, timedOutCall)
}

func TestFeedSkipsTheRecordsOfARemovedSource(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		s, f := r.pushedFeed(push{}, 2*time.Second)
		r.write(s, 0, viaConnect, false)
		for _, absence := range []time.Duration{0, 10 * time.Second} {
			r.setPatterns(f, []string{"none"})
			r.write(s, 0, viaConnect, false)
			time.Sleep(absence)
			r.setPatterns(f, []string{"*"})
			r.write(s, 0, viaConnect, false)
			r.checkStream(f)
		}
	}))
}

func TestAReturningBrokerFindsFoldedTombstones(t *testing.T) {
	for seed := range uint64(6) {
		mustPass(t, history{seed: 1 + seed, steps: []step{{func(r *run) {
			r.sleepThroughFold()
			if !r.called[foldedNames] {
				fail("no name was folded")
			}
		}, seed}}})
	}
}
