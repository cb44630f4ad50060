package backend

import (
	"context"
	"errors"
	"iter"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// joined returns a backend that has tried to join a cluster. It is stopped when the test ends.
func joined(t *testing.T, kv kvstore.KV, b bucket.Bucket, change ...func(*Backend)) (*Backend, error) {
	n := joining(t, b)
	t.Cleanup(func() { _ = n.stop(t) })
	for _, f := range change {
		f(n)
	}
	return n, n.joinWith(t.Context(), kv)
}

func mustJoin(t *testing.T, kv kvstore.KV, b bucket.Bucket, change ...func(*Backend)) *Backend {
	t.Helper()
	n, err := joined(t, kv, b, change...)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func clustered(name string) func(*Backend) {
	return func(n *Backend) { n.opts.Config.Broker, n.opts.Config.Catalog.Endpoints = name, []string{"elsewhere"} }
}

func keysOf(t *testing.T, b bucket.Bucket) (keys []string) {
	t.Helper()
	for info, err := range b.List(t.Context(), "", "") {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, info.Key)
	}
	return keys
}

func copyOf(t *testing.T, from bucket.Bucket) bucket.Bucket {
	t.Helper()
	to := mem.New("copy")
	copyInto(t, from, to)
	return to
}

func copyInto(t *testing.T, from, to bucket.Bucket) {
	t.Helper()
	for _, key := range keysOf(t, from) {
		data, _, err := from.Load(t.Context(), key, 1<<20)
		if err == nil {
			_, err = to.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func registerBroker(t *testing.T, c *catalog.Catalog) {
	t.Helper()
	row := catalog.BrokerRow{ID: "a", Storage: meta.StorageID{1}, Boot: 1, Start: 1}
	row.Features, row.Level = c.Implements()
	s, err := c.Brokers().Register(t.Context(), row, time.Minute)
	if err == nil {
		err = s.End(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// listsNothing is a bucket whose listings omit every key.
type listsNothing struct{ bucket.Bucket }

func (listsNothing) List(context.Context, string, string) iter.Seq2[bucket.Info, error] {
	return func(func(bucket.Info, error) bool) {}
}

func TestBucketIsRecognizedByItsClaim(t *testing.T) {
	for name, create := range map[string]func(*testing.T, kvstore.KV, bucket.Bucket){
		"created by this release": func(t *testing.T, kv kvstore.KV, b bucket.Bucket) { mustJoin(t, kv, b) },
		"created by the first release": func(t *testing.T, kv kvstore.KV, b bucket.Bucket) {
			cluster, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: 1})
			if err != nil {
				t.Fatal(err)
			}
			store, err := tiering.New(tiering.Options{Bucket: b, Cluster: cluster.ID})
			if err != nil {
				t.Fatal(err)
			}
			_, claimErr := store.Ownership().Claim(t.Context(), tiering.ClaimOptions{Level: 1})
			cat, err := catalog.Open(t.Context(), kv, catalog.Options{})
			if err := errors.Join(err, claimErr, store.Close()); err != nil {
				t.Fatal(err)
			}
			registerBroker(t, cat)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kv, own, empty, foreign := memkv.New(memkv.Options{}), mem.New("own"), mem.New("empty"), mem.New("foreign")
				create(t, kv, own)
				mustJoin(t, memkv.New(memkv.Options{}), foreign)
				for _, wrong := range []bucket.Bucket{empty, foreign} {
					before := keysOf(t, wrong)
					if _, err := joined(t, kv, wrong); !errors.Is(err, meta.ErrForeign) {
						t.Errorf("start on %s: got %v, want ErrForeign", wrong.Location(), err)
					}
					if after := keysOf(t, wrong); !slices.Equal(after, before) {
						t.Errorf("keys in %s = %q, want %q", wrong.Location(), after, before)
					}
				}
				for _, right := range []bucket.Bucket{copyOf(t, own), listsNothing{own}} {
					n := mustJoin(t, kv, right)
					if err := errors.Join(n.Store.Ownership().CheckClaim(t.Context()), write(t, n)); err != nil {
						t.Errorf("using %s: %v", right.Location(), err)
					}
				}
			})
		})
	}
}

func TestNewBrokersWithDifferentBucketsUseOne(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			kv, shared, mistyped := memkv.New(memkv.Options{}), mem.New("shared"), mem.New("mistyped")
			buckets, errs := []bucket.Bucket{shared, shared, mistyped}, make([]error, 3)
			var starting sync.WaitGroup
			for i, b := range buckets {
				starting.Go(func() { _, errs[i] = joined(t, kv, b, clustered(string(rune('a'+i)))) })
			}
			starting.Wait()
			if n := len(keysOf(t, shared)) + len(keysOf(t, mistyped)); n != 1 {
				t.Errorf("%d claims were written, want 1", n)
			}
			for i, b := range buckets {
				if claimed := len(keysOf(t, b)) > 0; claimed != (errs[i] == nil) {
					t.Errorf("broker %d on %s (claimed: %v): %v", i, b.Location(), claimed, errs[i])
				}
			}
		})
	}
}

func TestUnreachableBucketTurnsOutWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, wrong := memkv.New(memkv.Options{}), fault.New(mem.New("wrong"))
		mustJoin(t, kv, mem.New("own"))
		wrong.Outage(bucket.ErrUnavailable)
		n := mustJoin(t, kv, wrong)
		wrong.Outage(nil)
		_, _, loadErr := n.Bucket.gate.Load(t.Context(), "streams/x", 1)
		_, tidyErr := n.Bucket.gate.Tidy(t.Context(), 0)
		for what, err := range map[string]error{"load": loadErr, "tidy": tidyErr, "put": write(t, n)} {
			if !errors.Is(err, errNotClaimed) {
				t.Errorf("%s before the bucket is verified: got %v, want a refusal", what, err)
			}
		}
		<-n.opts.Group.Context().Done()
		if err := n.opts.Group.Wait(); !errors.Is(err, tiering.ErrNoClaim) {
			t.Errorf("the server ended with %v, want ErrNoClaim", err)
		}
		if keys := keysOf(t, wrong); len(keys) > 0 {
			t.Errorf("the wrong bucket holds %q, want nothing", keys)
		}
	})
}

func TestEmptiedPrefixIsUsedAgainWhenItIsPutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := mem.New("own")
		n := mustJoin(t, memkv.New(memkv.Options{}), b)
		backup := copyOf(t, b)
		if err := b.Delete(t.Context(), keysOf(t, b)); err != nil {
			t.Fatal(err)
		}
		if err := n.Store.Ownership().CheckClaim(t.Context()); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("check of the emptied prefix: got %v, want ErrForeign", err)
		}
		time.Sleep(3 * claimRetry)
		if write(t, n) == nil || len(keysOf(t, b)) > 0 {
			t.Errorf("the emptied prefix holds %q, want nothing", keysOf(t, b))
		}
		copyInto(t, backup, b)
		time.Sleep(2 * claimRetry)
		if err := write(t, n); err != nil {
			t.Errorf("write after the prefix was put back: %v", err)
		}
	})
}

func TestAdoptionCodeWorksOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, replacement := memkv.New(memkv.Options{}), mem.New("new")
		mustJoin(t, kv, mem.New("lost"))
		_, err := joined(t, kv, replacement)
		code := regexp.MustCompile(`--adopt-bucket (\w+)`).FindStringSubmatch(err.Error())[1]
		adopt := func(n *Backend) { n.opts.Config.AdoptBucket = code }
		if _, err := joined(t, kv, mem.New("other"), adopt); !errors.Is(err, tiering.ErrNoClaim) {
			t.Errorf("the code on another bucket: got %v, want ErrNoClaim", err)
		}
		n := mustJoin(t, kv, replacement, adopt)
		if err := write(t, n); err != nil {
			t.Error(err)
		}
		registerBroker(t, n.Catalog)
		if _, err := joined(t, kv, mem.New("new"), adopt); !errors.Is(err, tiering.ErrNoClaim) {
			t.Errorf("the code a second time: got %v, want ErrNoClaim", err)
		}
	})
}

// deniesWrites is a bucket for whose credentials only reading is allowed.
type deniesWrites struct{ bucket.Bucket }

func (deniesWrites) Put(context.Context, string, bucket.Body, bucket.PutOptions) (bucket.Info, error) {
	return bucket.Info{}, bucket.ErrDenied
}

func TestFirstStartEndsWithTheStoresRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, b := memkv.New(memkv.Options{}), mem.New("own")
		for _, name := range []string{"a", "a", "b"} {
			if _, err := joined(t, kv, deniesWrites{b}, clustered(name)); !errors.Is(err, bucket.ErrDenied) {
				t.Errorf("start of %s: got %v, want ErrDenied", name, err)
			}
		}
		mustJoin(t, kv, b, clustered("c"))
		mustJoin(t, kv, deniesWrites{b}, clustered("a"))
	})
}

// Clients and other brokers refuse a broker that names another generation than theirs.
func TestGenerationIsKnownWithoutTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, b := memkv.New(memkv.Options{}), fault.New(mem.New("own"))
		want := mustJoin(t, kv, b).Store.Ownership().Generation()
		b.Outage(bucket.ErrUnavailable)
		if got := mustJoin(t, kv, b).Store.Ownership().Generation(); got != want || got == 0 {
			t.Errorf("generation of a broker that started during an outage = %d, want %d", got, want)
		}
	})
}

func TestLastWriteIntoAnEmptiedPrefixRaisesTheAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := mem.New("own")
		n := mustJoin(t, memkv.New(memkv.Options{}), b)
		if err := errors.Join(b.Delete(t.Context(), keysOf(t, b)), write(t, n)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := n.Bucket.Err(); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("the bucket's state a minute after the write: got %v, want ErrForeign", err)
		}
	})
}
