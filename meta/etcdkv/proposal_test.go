package etcdkv_test

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestAWriteToADeadLeaderEndsWithTheElection(t *testing.T) {
	urls := free(t, 6)
	members := openTogether(t, urls, t.TempDir(), t.TempDir(), t.TempDir())
	leader := -1
	for leader < 0 {
		store(t, members[0], "before")
		leader = slices.IndexFunc(members, etcdkv.IsRaftLeader)
	}
	follower := (leader + 1) % len(members)
	client, err := etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: []string{urls[2*follower]}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	etcdkv.Kill(members[leader])
	var writers sync.WaitGroup
	for name, s := range map[string]*etcdkv.Store{"member": members[follower], "client": client} {
		writers.Go(func() {
			_, err := s.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: name, Value: []byte("v")}}})
			if err == nil { // On a busy machine, the election may come first.
				return
			}
			if !errors.Is(err, meta.ErrUnknown) || !errors.Is(err, etcdkv.ErrLeaderChanged) {
				t.Errorf("write of the %s = %v, want an unknown outcome because the leader changed", name, err)
			}
		})
	}
	writers.Wait()
	store(t, client, "after")
	wantStored(t, members[follower], "after")
}
