package recovery_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// copied is a cluster with one stream in a segment and one in a pack, after its first copy.
type copied struct {
	*nodetest.Cluster
	target     bucket.Bucket
	big, small meta.ShardID
}

func large(name string) string { return name + strings.Repeat(".", 100_000) }

func withCopy(t *testing.T, test func(*testing.T, copied)) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=4KiB"}}, func(t *testing.T, cluster *nodetest.Cluster) {
		c := copied{cluster, mem.New("target"), cluster.Create("t/big", 1)[0], cluster.Create("t/small", 1)[0]}
		c.Archive(c.big, large("first big"))
		c.Archive(c.small, "first small")
		c.mustCopy(backup.CopyOptions{})
		test(t, c)
	})
}

func (c copied) copy(o backup.CopyOptions) (*backup.Copied, error) {
	cluster, err := c.Any().Catalog.Cluster(c.Context())
	c.Must(err)
	o.From, o.To, o.Cluster, o.ID = c.Bucket, c.target, c.Any().SDK(), cluster.ID
	return backup.Copy(c.T.Context(), o)
}

func (c copied) mustCopy(o backup.CopyOptions) *backup.Copied {
	c.T.Helper()
	done, err := c.copy(o)
	c.Must(err)
	return done
}

// restored reads every record of the target, and leaves that as it is.
func (c copied) restored() *nodetest.Cluster {
	c.T.Helper()
	next, _ := c.Restored(nodetest.CloneBucket(c.T, c.target), restore.Options{Deep: true})
	return next
}

func (c copied) objects() map[string][]byte {
	objects, err := nodetest.Objects(c.Context(), c.target)
	c.Must(err)
	return objects
}

func TestACopyIsIncrementalAndCarriesDeletes(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		c.Append(c.big, "second")
		c.Delete(c.small)
		if sent := c.mustCopy(backup.CopyOptions{}).Bytes; sent > 10_000 {
			t.Errorf("the second copy sent %d bytes, want less than a tenth of the first record", sent)
		}
		for key, data := range c.objects() {
			if bytes.Contains(data, []byte("first small")) {
				t.Errorf("object %s still has the deleted record", key)
			}
		}
		c.restored().Holds(c.big, large("first big"), "second")
		c.Eventually("the copy's snapshots are deleted", func() bool { return len(c.Keys("snapshots/")) == 0 })
	})
}

func TestACopyCanBeRestoredAndResumedAfterEveryRequest(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		gone := c.Create("t/gone", 1)[0]
		c.Append(gone, "gone")
		c.Append(c.small, "with the deleted stream")
		c.mustCopy(backup.CopyOptions{})
		c.Delete(gone)
		c.Create("t/gone", 1)
		c.Append(c.big, large("second big"))
		c.Append(c.small, "second small")

		var mu sync.Mutex
		var states []bucket.Bucket
		plain, watched := c.target, fault.New(c.target)
		watched.Watch(func(call fault.Call) {
			mu.Lock()
			defer mu.Unlock()
			if call.Op == fault.Put || call.Op == fault.Delete {
				states = append(states, nodetest.CloneBucket(t, plain))
			}
		})
		c.target = watched
		c.mustCopy(backup.CopyOptions{})
		seen := map[string]bool{}
		for _, c.target = range states {
			next := c.restored()
			seen[fmt.Sprint(len(next.Read(c.big, 0)), len(next.Read(c.small, 0)))] = true
			next.Shard("t/gone", 0) // It has one of the two incarnations.
			next.Kill()
			c.mustCopy(backup.CopyOptions{})
			next = c.restored()
			next.Holds(c.big, large("first big"), large("second big"))
			next.Holds(c.small, "first small", "with the deleted stream", "second small")
			next.Kill()
		}
		if want := map[string]bool{"1 2": true, "2 3": true}; !maps.Equal(seen, want) {
			t.Errorf("the streams had the lengths %v, want those of the two snapshots, %v", seen, want)
		}
	})
}

func TestACopyRefusesABucketWithOtherData(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		other, files := copied{Cluster: nodetest.Start(t, nodetest.Options{})}, mem.New("files")
		_, err := files.Put(t.Context(), "photo", bucket.Bytes([]byte("x")), bucket.PutOptions{})
		c.Must(err)
		c.Kill()
		for _, other.target = range []bucket.Bucket{c.Bucket, c.target, files, nodetest.CloneBucket(t, other.Bucket)} {
			before := other.objects()
			if _, err := other.copy(backup.CopyOptions{}); !errors.Is(err, meta.ErrForeign) || !maps.EqualFunc(before, other.objects(), bytes.Equal) {
				t.Errorf("copy to %s = %v, want a refusal that changes nothing", other.target.Location(), err)
			}
		}
	})
}

func TestACopyRepairsEveryObjectOfItsTarget(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		sound := c.target
		for key := range c.objects() {
			for _, harm := range []nodetest.Harm{nodetest.Missing, nodetest.Truncated, nodetest.Flipped} {
				if nodetest.KindOf(key) == "claim" && harm == nodetest.Missing { // Nothing else says whose copy it is.
					continue
				}
				c.target = nodetest.CloneBucket(t, sound)
				c.Must(harm.Apply(t.Context(), c.target, key))
				_, err := c.copy(backup.CopyOptions{Deep: harm == nodetest.Flipped})
				if faults := nodetest.Faults(t, c.target); err != nil || len(faults) > 0 {
					t.Errorf("with %s %s, the copy ends with %v, and fsck finds %+v", key, harm, err, faults)
				}
			}
		}
	})
}

func TestACorruptObjectIsCopiedAgainOnceItIsPutBack(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		c.Archive(c.big, large("second big"))
		for _, text := range []string{"second big", "secone big"} { // The second flip undoes the first.
			_, err := nodetest.FlipText(t.Context(), c.Bucket, text)
			c.Must(err)
			c.mustCopy(backup.CopyOptions{AcceptLoss: true})
		}
		c.restored().Holds(c.big, large("first big"), large("second big"))
	})
}

func TestADamagedOrIncompleteSourceLeavesTheTargetWhole(t *testing.T) {
	for name, harm := range map[string]func(copied){
		"damaged": func(c copied) {
			c.Archive(c.big, large("second big"))
			_, err := nodetest.FlipText(c.Context(), c.Bucket, "second big")
			c.Must(err)
		},
		"incomplete": func(c copied) {
			c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Times: -1})
			c.Append(c.big, large("second big"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCopy(t, func(t *testing.T, c copied) {
				harm(c)
				c.Append(c.small, "second small")
				if _, err := c.copy(backup.CopyOptions{}); err == nil || !strings.Contains(err.Error(), "--accept-loss") {
					t.Fatalf("copy = %v, want a refusal with advice", err)
				}
				c.restored().Holds(c.big, large("first big"))
				if done := c.mustCopy(backup.CopyOptions{AcceptLoss: true}); len(done.Losses) != 1 {
					t.Errorf("the losses are %v, want one", done.Losses)
				}
				next, _ := c.Restored(c.target, restore.Options{AcceptLoss: true})
				next.Holds(c.small, "first small", "second small")
			})
		})
	}
}
