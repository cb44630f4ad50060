package etcdkv

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// A read that has passed its first checks may reach the member only after Close.
func TestADirectReadOfAStoppedMemberFails(t *testing.T) {
	s, err := Open(t.Context(), Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond})
	must(t, err)
	put(t, s, "key", "value")
	must(t, s.Close())
	_, err = s.readDirectly(t.Context(), []byte(s.opt.Prefix+"key"), nil, mvcc.RangeOptions{})
	if !errors.Is(err, meta.ErrUnavailable) {
		t.Errorf("error = %v, want that the catalog is unavailable", err)
	}
}

func TestAPageDoesNotVisitTheRestOfItsRange(t *testing.T) {
	s, err := Open(t.Context(), Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	var fill kvstore.Transaction
	for i := range 100 {
		fill.Then = append(fill.Then, kvstore.Op{Key: fmt.Sprint("a/", i)})
	}
	if _, err := s.Commit(t.Context(), fill); err != nil {
		t.Fatal(err)
	}
	r, err := s.firstKeys(t.Context(), s.opt.Prefix+"a/", s.opt.Prefix+"a0", 10, 0)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Kvs) != 10 || !r.More || r.Count > 11 {
		t.Errorf("got %d keys (more: %t) after visiting %d, want 10 and more after visiting at most 11", len(r.Kvs), r.More, r.Count)
	}
}
