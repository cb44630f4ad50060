package etcdkv_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

// keepsServing checks that a store keeps a lease, reads, writes and watches after a fault has begun.
func keepsServing(t *testing.T, s *etcdkv.Store, fault func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var lease kvstore.LeaseID
	var from meta.Revision
	must := func(what string, call func() error) {
		t.Helper()
		if err := acrossElections(call); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	read := func() (err error) {
		_, _, from, err = s.Get(ctx, "k")
		return err
	}
	must("reading", read)
	must("making a lease", func() (err error) {
		lease, err = s.Lease(ctx, 4*time.Second)
		return err
	})
	defer keepRenewing(ctx, s, lease)()
	watches := make([]kvstore.Watch, 20) // Every member gets some.
	for i := range watches {
		watches[i] = s.Watch(ctx, "served/", from+1)
		defer watches[i].Close()
	}
	for round := range 20 {
		if round == 1 {
			fault()
			began := time.Now()
			defer func() { t.Logf("the rounds under the fault took %v", time.Since(began)) }()
		}
		key := fmt.Sprint("served/", round)
		must("renewing the lease", func() error { return s.KeepAlive(ctx, lease) })
		must("reading", read)
		must("creating a key", func() error {
			_, err := s.Commit(ctx, kvstore.Transaction{If: []kvstore.Compare{{Key: key, Kind: kvstore.CompareMod}}, Then: []kvstore.Op{{Key: key}}})
			return err
		})
		for _, w := range watches {
			if got := <-w.C(); len(got.Events) != 1 || got.Events[0].KV.Key != key {
				t.Fatalf("a watch delivered %+v (error: %v), want only %s", got, w.Err(), key)
			}
		}
	}
}

// keepRenewing renews a lease every second until stop is called. As in a broker, a slow renewal delays no other.
func keepRenewing(ctx context.Context, s *etcdkv.Store, lease kvstore.LeaseID) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
				renewals.Go(func() { _ = s.KeepAlive(ctx, lease) }) // The caller's own renewals show whether it is lost.
			}
		}
	})
	return func() {
		cancel()
		renewals.Wait()
	}
}

// openThree starts three members with the default timers. Options may be given for the first ones. Member 0 leads.
func openThree(t *testing.T, opts ...etcdkv.Options) (members []*etcdkv.Store, client *etcdkv.Store) {
	t.Helper()
	urls := free(t, 6)
	members = make([]*etcdkv.Store, 3)
	started := make(chan error, len(members))
	for len(opts) < len(members) {
		opts = append(opts, options(t.TempDir()))
	}
	for i, opt := range opts {
		named := founder(urls, i, opt.Dir)
		opt.Name, opt.Network, opt.Tick = named.Name, named.Network, 0
		go func() {
			s, err := etcdkv.Open(t.Context(), opt)
			if err == nil {
				members[i] = s
				t.Cleanup(func() { _ = s.Close() })
			}
			started <- err
		}()
	}
	for range members {
		if err := <-started; err != nil {
			t.Fatal(err)
		}
	}
	makeLeader(t, members, members[0])
	client, err := etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: urls[:1]})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	waitUntil(t, "the client uses all members", func() bool { return etcdkv.RemotesInUse(client) == 3 })
	return members, client
}

// slowDown lets a member write to its data file only every two seconds.
func slowDown(s *etcdkv.Store) (heal func()) {
	healed, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			release := etcdkv.StallDataFile(s)
			select {
			case <-time.After(2 * time.Second):
				release()
			case <-healed:
				release()
				return
			}
		}
	}()
	return func() {
		close(healed)
		<-ended
	}
}

func TestAClientAvoidsAMemberThatHalfWorks(t *testing.T) {
	for _, c := range []struct {
		name   string
		victim int
		fault  func(*etcdkv.Store) (heal func())
	}{
		// A member also applies nothing while it defragments or receives a copy.
		{"stalled follower", 1, etcdkv.StallDataFile},
		{"stalled leader", 0, etcdkv.StallDataFile},
		{"slow follower", 1, slowDown},
		{"cut off follower", 1, etcdkv.CutOff},
		{"cut off leader", 0, etcdkv.CutOff},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			members, client := openThree(t)
			func() {
				heal := func() {}
				defer func() { heal() }()
				keepsServing(t, client, func() { heal = c.fault(members[c.victim]) })
			}()
			waitUntil(t, "the member is used again", func() bool { return etcdkv.RemotesInUse(client) == 3 })
		})
	}
}

func TestAStoreServesWhileItsMemberDefragments(t *testing.T) {
	members, _ := openThree(t)
	release := func() {}
	defer func() { release() }()
	done := make(chan error, 1)
	keepsServing(t, members[0], func() {
		release = etcdkv.StallDataFile(members[0])
		go func() { done <- etcdkv.Defragment(members[0]) }()
		waitUntil(t, "the rewrite has begun", func() bool { return etcdkv.Rewrites(members[0]) })
	})
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the store uses its own member again", func() bool { return etcdkv.RemotesInUse(members[0]) == 0 })
}

func TestADetourEndsWithItsLastMember(t *testing.T) {
	members, _ := openThree(t)
	etcdkv.UseRemotes(members[0], members[1])
	waitUntil(t, "the store uses the other member", func() bool { return etcdkv.RemotesInUse(members[0]) == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watch := members[0].Watch(ctx, "k", 1)
	defer watch.Close()
	expect := func(value string) {
		t.Helper()
		store(t, members[2], value)
		if changes := <-watch.C(); len(changes.Events) != 1 || string(changes.Events[0].KV.Value) != value {
			t.Fatalf("the watch delivered %+v (%v), want the value %q", changes, watch.Err(), value)
		}
	}
	expect("before")
	if err := members[1].Close(); err != nil {
		t.Fatal(err)
	}
	expect("after")
}

func TestAWatchOutlastsALongElection(t *testing.T) {
	t.Parallel()
	members, client := openThree(t)
	store(t, client, "before")
	_, _, revision, err := client.Get(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	watches := make([]kvstore.Watch, 20) // Every member gets some.
	for i := range watches {
		watches[i] = client.Watch(t.Context(), "k", revision)
		defer watches[i].Close()
		<-watches[i].C()
	}
	awaitLoss := etcdkv.WatchLeader(t.Context(), client)
	var heals []func()
	for _, m := range members {
		heals = append(heals, etcdkv.CutOff(m))
	}
	awaitLoss()
	for _, heal := range heals {
		heal()
	}
	store(t, client, "after")
	for _, w := range watches {
		if got := <-w.C(); len(got.Events) == 0 || string(got.Events[0].KV.Value) != "after" {
			t.Fatalf("after the election a watch delivered %+v (error: %v), want the new value", got, w.Err())
		}
	}
}
