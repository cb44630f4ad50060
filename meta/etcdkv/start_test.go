package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

// founder returns the options of member i of a catalog with two URLs per member.
func founder(urls []string, i int, dir string) etcdkv.Options {
	opt := options(dir)
	opt.Name, opt.Tick = fmt.Sprint("m", i), 30*time.Millisecond
	opt.Network = &etcdkv.Network{ListenClients: urls[2*i], ListenPeers: urls[2*i+1], Members: map[string]string{}}
	for n := range len(urls) / 2 {
		opt.Network.Members[fmt.Sprint("m", n)] = urls[2*n+1]
	}
	return opt
}

// openTogether starts the first len(dirs) members at the same time.
func openTogether(t *testing.T, urls []string, dirs ...string) []*etcdkv.Store {
	t.Helper()
	stores, errs := make([]*etcdkv.Store, len(dirs)), make([]error, len(dirs))
	var starting sync.WaitGroup
	for i, dir := range dirs {
		starting.Go(func() {
			if stores[i], errs[i] = etcdkv.Open(t.Context(), founder(urls, i, dir)); errs[i] == nil {
				t.Cleanup(func() { _ = stores[i].Close() })
			}
		})
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return stores
}

// acrossElections repeats a call that an election has interrupted. With the tests' short tick, a busy machine causes some.
func acrossElections(call func() error) error {
	err := call()
	for tries := 0; tries < 10 && (errors.Is(err, meta.ErrUnavailable) || errors.Is(err, meta.ErrUnknown)); tries++ {
		err = call()
	}
	return err
}

func store(t *testing.T, s *etcdkv.Store, value string) {
	t.Helper()
	if err := acrossElections(func() error {
		_, err := s.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte(value)}}})
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

func wantStored(t *testing.T, s *etcdkv.Store, want string) {
	t.Helper()
	var kv kvstore.KeyValue
	err := acrossElections(func() (err error) {
		kv, _, _, err = s.Get(t.Context(), "k")
		return err
	})
	if err != nil || string(kv.Value) != want {
		t.Errorf("stored value = %q, %v, want %q", kv.Value, err, want)
	}
}

func TestMemberOfAnEarlierCatalogIsRefused(t *testing.T) {
	urls, old := free(t, 6), t.TempDir()
	earlier := openTogether(t, urls, t.TempDir(), t.TempDir(), old)
	store(t, earlier[2], "old")
	for _, s := range earlier {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	later := openTogether(t, urls, t.TempDir(), t.TempDir())
	store(t, later[0], "new")
	if s, err := etcdkv.Open(t.Context(), founder(urls, 2, old)); !errors.Is(err, meta.ErrForeign) || !strings.Contains(err.Error(), "with an empty one") {
		if err == nil {
			_ = s.Close()
		}
		t.Fatalf("start of the old member: got %v, want ErrForeign with advice", err)
	}
	wantStored(t, later[1], "new")
	wantStored(t, open(t, founder(urls, 2, t.TempDir())), "new")

	if _, err := etcdkv.Open(t.Context(), options(old)); !errors.Is(err, meta.ErrInvalid) || !strings.Contains(err.Error(), "--catalog-peers") {
		t.Errorf("start of one of three members without its peers: got %v, want advice to name them", err)
	}
}

func TestWaitForOtherMembersEndsWithTheContext(t *testing.T) {
	urls, dirs := free(t, 6), []string{t.TempDir(), t.TempDir()}
	waitAlone := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := etcdkv.Open(ctx, founder(urls, 0, dirs[0])); !errors.Is(err, meta.ErrUnavailable) || !strings.Contains(err.Error(), "in time") {
			t.Fatalf("start without the other members: got %v, want ErrUnavailable", err)
		}
	}
	waitAlone()
	stores := openTogether(t, urls, dirs...)
	store(t, stores[0], "v")
	if err := errors.Join(stores[0].Close(), stores[1].Close()); err != nil {
		t.Fatal(err)
	}
	waitAlone()
	wantStored(t, openTogether(t, urls, dirs...)[0], "v")
}

func TestStaleMemberListDoesNotRefuseAJoin(t *testing.T) {
	urls := free(t, 4)
	first := open(t, founder(urls[:2], 0, t.TempDir()))
	store(t, first, "v")
	before, err := http.Get(urls[1] + "/members")
	if err != nil {
		t.Fatal(err)
	}
	list := new(strings.Builder)
	if err := errors.Join(before.Write(list), before.Body.Close()); err != nil {
		t.Fatal(err)
	}
	stale := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = conn.Write([]byte(list.String()))
			_ = conn.Close()
		}
	}))
	defer stale.Close()
	if err := first.AddMember(t.Context(), urls[3]); err != nil {
		t.Fatal(err)
	}
	opt := founder(urls, 1, t.TempDir())
	opt.Network.Members["m0"] = stale.URL
	wantStored(t, open(t, opt), "v")
}

func TestHostNamesInURLs(t *testing.T) {
	urls := free(t, 4)
	for i := range urls {
		urls[i] = strings.Replace(urls[i], "127.0.0.1", "LocalHost", 1) // etcd treats only "localhost" as an address
	}
	members, err := openTogether(t, urls, t.TempDir(), t.TempDir())[0].Members(t.Context())
	if err != nil || members[0].Peer != urls[1] || members[0].Client != urls[0] {
		t.Errorf("members = %+v, %v, want the first at %s and %s", members, err, urls[1], urls[0])
	}
}

func TestUnusableAddressIsNamed(t *testing.T) {
	urls := free(t, 3)
	taken, err := net.Listen("tcp", strings.TrimPrefix(urls[2], "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	dir := t.TempDir()
	for listen, want := range map[string]string{
		urls[2]:               "another port",
		"http://no..name:450": "make the host name resolvable", // malformed, so no name server is asked
	} {
		opt := founder(urls[:2], 0, dir)
		opt.Network.ListenPeers = listen
		if _, err := etcdkv.Open(t.Context(), opt); errors.Is(err, meta.ErrCorrupt) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("listening on %s: got %v, want %q", listen, err, want)
		}
	}
	store(t, open(t, founder(urls[:2], 0, dir)), "v")
}

func TestUnusualDirectories(t *testing.T) {
	target, link := filepath.Join(t.TempDir(), "a [b]*?"), filepath.Join(t.TempDir(), "[link")
	if err := errors.Join(os.MkdirAll(filepath.Join(target, "lost+found"), 0o700), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	opt, names := options(link), synced{}
	opt.NoSync = false
	opt.OnSyncDir(names.sync)
	s := open(t, opt)
	store(t, s, "v")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if !names.holds(filepath.Join(link, "member", "snap", "db"), link) {
		t.Error("the name of the data file was not synced through the symbolic link")
	}
	wantStored(t, open(t, options(target)), "v")
}
