package memkv_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

func TestKeyOfARevokedLeaseExpiresAfterARewind(t *testing.T) {
	now, ctx := time.Now(), t.Context()
	s := memkv.New(memkv.Options{Now: func() time.Time { return now }})
	lease, err := s.Lease(ctx, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte("v"), Lease: lease}}}); err != nil {
		t.Fatal(err)
	}
	backup := s.Backup()
	if err := s.Revoke(ctx, lease); err != nil {
		t.Fatal(err)
	}
	s.Rewind(backup)
	for _, want := range []bool{true, false} {
		if _, found, _, err := s.Get(ctx, "k"); found != want || err != nil {
			t.Errorf("the key exists: %t (error %v), want %t", found, err, want)
		}
		now = now.Add(time.Minute)
	}
}
