package etcdkv_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

func closeStores(t *testing.T, stores ...*etcdkv.Store) {
	t.Helper()
	for _, s := range stores {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// openLogged starts a member in each directory. All of them log to one file.
func openLogged(t *testing.T, urls, dirs []string) (stores []*etcdkv.Store, logFile string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	stores = make([]*etcdkv.Store, len(dirs))
	errs := make([]error, len(dirs))
	var starting sync.WaitGroup
	for i, dir := range dirs {
		starting.Go(func() {
			opt := founder(urls, i, dir)
			opt.Log = slog.New(slog.NewTextHandler(log, nil))
			stores[i], errs[i] = etcdkv.Open(t.Context(), opt)
			if errs[i] == nil {
				t.Cleanup(func() { _ = stores[i].Close() })
			}
		})
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return stores, log.Name()
}

func TestALeaderThatStopsDoesNotWaitForASuccessorThatHasStopped(t *testing.T) {
	urls := free(t, 6)
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	stores, logFile := openLogged(t, urls, dirs)
	store(t, stores[0], "kept")
	leader, followers := stores[0], stores[1:]
	makeLeader(t, stores, leader)

	// The followers stay connected, so the leader chooses one of them, but its offer is lost.
	etcdkv.CutOff(leader)
	var closing sync.WaitGroup
	closing.Go(func() { closeStores(t, leader) })
	waitUntil(t, "the leader has chosen a successor", func() bool { return etcdkv.OffersLeadership(leader) || !leader.Leads() })
	for _, s := range followers {
		etcdkv.Kill(s)
	}
	closeStores(t, followers...)
	closing.Wait()

	log, err := os.ReadFile(logFile)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(log), "leader transfer took too long") {
		t.Errorf("the leader waited until etcd's timeout, want it to stop when its successor has stopped:\n%s", log)
	}
	wantStored(t, openTogether(t, urls, dirs...)[0], "kept")
}

func TestAfterPrepareCloseCallsFailOnlyWithoutAMajority(t *testing.T) {
	urls := free(t, 6)
	stores := openTogether(t, urls, t.TempDir(), t.TempDir(), t.TempDir())
	client, err := etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: []string{urls[0], urls[2], urls[4]}})
	if err != nil {
		t.Fatal(err)
	}
	defer closeStores(t, client)
	last := stores[0]
	makeLeader(t, stores, last)
	waitUntil(t, "the client uses all members", func() bool { return etcdkv.RemotesInUse(client) == len(stores) })
	last.PrepareClose()
	client.PrepareClose()
	refuses := func(s *etcdkv.Store) func() bool {
		return func() bool {
			_, _, _, err := s.Get(t.Context(), "k")
			return errors.Is(err, kvstore.ErrClosed)
		}
	}

	closeStores(t, stores[2])
	store(t, last, "with two of three members")
	wantStored(t, client, "with two of three members")

	closeStores(t, stores[1])
	waitUntil(t, "the last member refuses calls", refuses(last))
	closeStores(t, last)
	waitUntil(t, "the client refuses calls", refuses(client))
}
