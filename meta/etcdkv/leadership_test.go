package etcdkv_test

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/etcdkv"
)

func waitUntil(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// makeLeader has all members yield to one, after naming a broker that is no member.
func makeLeader(t *testing.T, stores []*etcdkv.Store, leader *etcdkv.Store) {
	t.Helper()
	waitUntil(t, "the chosen member leads", func() bool {
		for _, s := range stores {
			if err := s.YieldLeadership(t.Context(), []string{"unknown", etcdkv.Name(leader)}); err != nil {
				t.Log(err)
			}
		}
		return leader.Leads()
	})
}

func TestLeadershipGoesToTheNamedMember(t *testing.T) {
	stores := openTogether(t, free(t, 6), t.TempDir(), t.TempDir(), t.TempDir())
	for _, s := range stores {
		makeLeader(t, stores, s)
	}
	if err := stores[2].YieldLeadership(t.Context(), []string{"unknown", etcdkv.Name(stores[2])}); err != nil {
		t.Errorf("yielding without a successor: %v, want nil", err)
	}
}

func TestADefragmentingMemberYieldsAndReportsItsStats(t *testing.T) {
	stores := openTogether(t, free(t, 6), t.TempDir(), t.TempDir(), t.TempDir())
	makeLeader(t, stores, stores[0])
	release := etcdkv.StallDataFile(stores[0])
	defer release()
	done := make(chan error, 1)
	go func() { done <- etcdkv.Defragment(stores[0]) }()
	waitUntil(t, "another member leads", func() bool { return slices.ContainsFunc(stores[1:], (*etcdkv.Store).Leads) })
	waitUntil(t, "the rewrite has begun", func() bool { return etcdkv.Rewrites(stores[0]) })
	if stats, _ := stores[0].Stats(); stats.Voters != 3 || stats.Bytes == 0 {
		t.Errorf("stats during the rewrite = %+v, want three voters and a size", stats)
	}
	release()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
