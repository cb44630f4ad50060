package etcdkv_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

// ring is members that come and go.
type ring struct {
	*testing.T
	urls []string // two for each
}

func (r *ring) name(i int) string { return fmt.Sprint("m", i) }

func (r *ring) start(i int, dir string) (*etcdkv.Store, error) {
	opt := options(dir)
	opt.Name, opt.Tick = r.name(i), 30*time.Millisecond
	opt.Network = &etcdkv.Network{ListenClients: r.urls[2*i], ListenPeers: r.urls[2*i+1], Members: map[string]string{}}
	for n := range i + 1 {
		opt.Network.Members[r.name(n)] = r.urls[2*n+1]
	}
	return etcdkv.Open(r.Context(), opt)
}

func (r *ring) open(i int, dir string) *etcdkv.Store {
	r.Helper()
	s, err := r.start(i, dir)
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = s.Close() })
	return s
}

// are checks who the members are, as one of them says, all of them well.
func (r *ring) are(s *etcdkv.Store, want ...string) {
	r.Helper()
	all, err := s.Members(r.Context())
	var names []string
	for _, k := range all {
		names = append(names, strings.TrimSpace(k.Name+" "+k.Trouble))
	}
	if err != nil || !slices.Equal(names, want) {
		r.Errorf("members %+v, %v; want %q", all, err, want)
	}
}

func (r *ring) refused(err, kind error, says string) {
	r.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), says) {
		r.Errorf("%v; want one that says %q", err, says)
	}
}

// Rows: B130, B131. A catalog in one process becomes one of three, a member that lost its files is replaced,
// and one is removed: the catalog is there all the time, and what would end it is refused.
func TestMembersComeAndGo(t *testing.T) {
	r := &ring{T: t, urls: free(t, 6)}
	peer := func(i int) string { return r.urls[2*i+1] }
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	alone := open(t, options(dirs[0]))
	if _, err := alone.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte("v")}}}); err != nil {
		t.Fatal(err)
	}
	r.are(alone, "varve")
	r.refused(alone.AddMember(t.Context(), peer(1)), meta.ErrInvalid, "--catalog-peers")
	if err := alone.Close(); err != nil {
		t.Fatal(err)
	}

	stores := []*etcdkv.Store{r.open(0, dirs[0])}
	r.are(stores[0], "m0")
	r.refused(stores[0].RemoveMember(t.Context(), "m0", true), meta.ErrInvalid, "only member")
	_, err := r.start(1, dirs[1])
	r.refused(err, meta.ErrInvalid, "member add "+peer(1))
	for i := 1; i < 3; i++ {
		if err := stores[0].AddMember(t.Context(), peer(i)); err != nil {
			t.Fatal(err)
		}
		r.refused(stores[0].AddMember(t.Context(), "http://127.0.0.1:1"), meta.ErrInvalid, "one can join at a time")
		stores = append(stores, r.open(i, dirs[i]))
	}
	r.are(stores[1], "m0", "m1", "m2")
	r.refused(stores[0].AddMember(t.Context(), peer(2)), meta.ErrExists, "already")
	r.refused(stores[0].AddMember(t.Context(), "10.0.0.1"), meta.ErrInvalid, "http://HOST:PORT")
	r.refused(stores[0].RemoveMember(t.Context(), "m2", false), meta.ErrInvalid, "m2 is running")

	remote, err := etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: r.urls[4:5]})
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	r.are(remote, "m0", "m1", "m2")
	if err := stores[2].Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := remote.Get(t.Context(), "k"); err != nil {
		t.Errorf("the only member that it was told of is gone: %v", err)
	}
	r.are(stores[0], "m0", "m1", "m2 gives no answer")
	r.refused(stores[0].RemoveMember(t.Context(), "m1", true), meta.ErrInvalid, "start m2 (gives no answer) first")
	empty := t.TempDir()
	_, err = r.start(2, empty)
	r.refused(err, meta.ErrInvalid, "lost its files")
	if err := stores[0].RemoveMember(t.Context(), "m2", false); err != nil {
		t.Fatal(err)
	}
	r.refused(stores[0].RemoveMember(t.Context(), "m2", false), meta.ErrNotFound, "its members are m0, m1")
	_, err = r.start(2, dirs[2])
	r.refused(err, etcdkv.ErrRemoved, "move "+dirs[2]+" aside")
	if err := stores[1].AddMember(t.Context(), peer(2)); err != nil {
		t.Fatal(err)
	}
	again := r.open(2, empty)
	if kv, found, _, err := again.Get(t.Context(), "k"); err != nil || !found || string(kv.Value) != "v" {
		t.Errorf("the new member has %+v, %v", kv, err)
	}
	r.are(again, "m0", "m1", "m2")

	if err := stores[0].RemoveMember(t.Context(), "m2", true); err != nil {
		t.Fatal(err)
	}
	<-again.Failed()
	r.refused(again.Err(), etcdkv.ErrRemoved, "--catalog-endpoints")
	if err := again.Close(); err != nil {
		t.Error(err)
	}
	_, err = r.start(2, empty)
	r.refused(err, etcdkv.ErrRemoved, "--catalog-endpoints")
	r.are(stores[0], "m0", "m1")

	// One of two is left, and goes on alone.
	if err := stores[1].Close(); err != nil {
		t.Fatal(err)
	}
	r.refused(etcdkv.GoAlone(t.Context(), dirs[1]), meta.ErrInvalid, "answers at one of")
	r.refused(etcdkv.GoAlone(t.Context(), t.TempDir()), meta.ErrInvalid, "no catalog")
	if err := stores[0].Close(); err != nil {
		t.Fatal(err)
	}
	if err := etcdkv.GoAlone(t.Context(), dirs[1]); err != nil {
		t.Fatal(err)
	}
	left := r.open(1, dirs[1])
	r.are(left, "m1")
	if kv, found, _, err := left.Get(t.Context(), "k"); err != nil || !found || string(kv.Value) != "v" {
		t.Errorf("what is left has %+v, %v", kv, err)
	}
	if err := left.AddMember(t.Context(), peer(2)); err != nil {
		t.Fatal(err)
	}
	r.open(2, t.TempDir())
	r.are(left, "m1", "m2")
	_, err = r.start(0, dirs[0])
	r.refused(err, etcdkv.ErrRemoved, "--catalog-endpoints")
}
