package tiering

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestRefusalsAreNotRetriedForEver(t *testing.T) {
	empty := func(w *world, b bucket.Bucket) *Store {
		s, err := New(Options{Bucket: b, Cluster: meta.ClusterID{2}})
		if err != nil {
			w.t.Fatal(err)
		}
		w.t.Cleanup(func() { _ = s.Close() })
		return s
	}
	for name, c := range map[string]struct {
		op   fault.Op
		want error
		call func(context.Context, *world) error
	}{
		"read": {fault.Get, bucket.ErrRefused, func(ctx context.Context, w *world) error {
			_, err := w.reader().Read(ctx, 0, 1)
			return err
		}},
		"restore": {fault.Load, bucket.ErrRefused, func(ctx context.Context, w *world) error {
			v := NewSalvager(w.s)
			defer v.Close()
			v.Use(nil)
			_, err := v.Describe(ctx, w.shard, w.manifest.ID(), true)
			return err
		}},
		"claim": {fault.Put, bucket.ErrRefused, func(ctx context.Context, w *world) error {
			_, err := empty(w, w.b).Ownership().Claim(ctx, ClaimOptions{Takeover: true})
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			downloading(t, func(*Options) {}, func(t *testing.T, w *world) {
				w.b.Inject(fault.Fault{Op: c.op, Times: maxRefusals + 1, Before: bucket.ErrDenied})
				if err := c.call(t.Context(), w); !errors.Is(err, c.want) || !errors.Is(err, bucket.ErrDenied) {
					t.Fatalf("got %v, want %v with the store's refusal", err, c.want)
				}
			})
		})
	}
}

func TestBriefRefusalIsRetried(t *testing.T) {
	downloading(t, func(*Options) {}, func(_ *testing.T, w *world) {
		w.b.Inject(fault.Fault{Op: fault.Get, Times: maxRefusals - 1, Before: bucket.ErrDenied})
		w.checkAll()
	})
}

// Clients do not retry an ErrUnreadable, so a refusal that may end soon must not be one.
func TestOnlyArchivedObjectsEndReaders(t *testing.T) {
	for refusal, final := range map[error]bool{bucket.ErrDenied: false, bucket.ErrRefused: false, bucket.ErrArchived: true} {
		downloading(t, func(*Options) {}, func(t *testing.T, w *world) {
			allow := w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Before: refusal})
			_, err := w.reader().Read(t.Context(), 0, 1)
			if !errors.Is(err, refusal) || errors.Is(err, ErrUnreadable) != final {
				t.Errorf("read refused with %q = %v, want ErrUnreadable: %v", refusal, err, final)
			}
			allow()
			w.checkAll()
		})
	}
}

// unconditional is a store without conditional writes.
type unconditional struct{ bucket.Bucket }

func (b unconditional) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	o.IfAbsent = false
	return b.Bucket.Put(ctx, key, body, o)
}

// Two clusters find the prefix empty and both write a claim. At most one may keep it.
func TestClaimsNeedNoConditionalWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fault.New(unconditional{mem.New("test")})
		hold := b.Hold(fault.Fault{Op: fault.Put})
		var stores []*Store
		for id := range byte(2) {
			s, err := New(Options{Bucket: b, Cluster: meta.ClusterID{id + 1}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = s.Close() })
			stores = append(stores, s)
			go func() { _, _ = s.Ownership().Claim(t.Context(), ClaimOptions{}) }() // CheckClaim tells the outcome.
			<-hold.Arrived()
		}
		hold.Release()
		synctest.Wait()
		for _, s := range stores {
			if err := s.Ownership().CheckClaim(t.Context()); !errors.Is(err, meta.ErrForeign) {
				t.Errorf("check of a contested claim = %v, want ErrForeign", err)
			}
		}
	})
}
