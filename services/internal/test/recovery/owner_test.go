package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// bucketOwner is a cluster with one archived record, whose bucket the tests take over.
type bucketOwner struct {
	*nodetest.Cluster
	id    meta.ClusterID
	shard meta.ShardID
}

func runOwner(t *testing.T, o nodetest.Options, test func(*testing.T, bucketOwner)) {
	o.Flags = []string{"--wal-budget=64MiB"} // A restore copies the files of a log.
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		row, err := c.Any().Catalog.Cluster(c.Context())
		c.Must(err)
		shard := c.Create("logs/app", 1)[0]
		c.Archive(shard, "a")
		test(t, bucketOwner{c, row.ID, shard})
	})
}

func (c bucketOwner) takeOver(o restore.Options) *nodetest.Cluster {
	next := nodetest.New(c.T, nodetest.Options{Bucket: c.Bucket})
	_, err := next.Restore(o)
	c.Must(err)
	return next
}

func (c bucketOwner) takeBack(b bucket.Bucket) error {
	_, err := owner.TakeBack(c.Context(), b, c.id, false)
	return err
}

// stop kills the cluster with one unarchived record. It returns a restore that writes every kind of object, and a
// check that the bucket is as it was.
func (c bucketOwner) stop() (o restore.Options, unchanged func()) {
	c.Append(c.shard, "b")
	c.Kill()
	before := c.Keys("")
	return restore.Options{Logs: []restore.LogDir{c.Nodes[0].LogDir()}, LogReplicas: 1}, func() {
		after := slices.DeleteFunc(c.Keys(""), func(key string) bool { return strings.HasPrefix(key, owner.Folder) })
		if !slices.Equal(after, before) {
			c.T.Errorf("after the take-back the bucket has %q, want %q", after, before)
		}
	}
}

// interceptedWrites calls a function before each change of the bucket.
type interceptedWrites struct {
	bucket.Bucket
	before func(key string) error
}

func (b *interceptedWrites) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if err := b.before(key); err != nil {
		return bucket.Info{}, err
	}
	return b.Bucket.Put(ctx, key, body, o)
}

func (b *interceptedWrites) Delete(ctx context.Context, keys []string) error {
	if err := b.before(fmt.Sprint(keys)); err != nil {
		return err
	}
	return b.Bucket.Delete(ctx, keys)
}

func TestAnIdleOwnerNoticesATakeoverAndTakesItBack(t *testing.T) {
	runOwner(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c bucketOwner) {
		c.Advance(2 * time.Minute)
		first, second := c.takeOver(restore.Options{}), c.takeOver(restore.Options{})
		c.Within(40*time.Second, "every broker shows the command", func() bool {
			return strings.Count(fmt.Sprint(c.Health().GetProblems()), "varve cluster take-back "+c.id.String()) == 3
		})
		if err := first.Nodes[0].TryStart(); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("start of a replaced cluster: got %v, want a refusal", err)
		}
		c.Append(c.shard, "b")
		c.Must(c.takeBack(c.Bucket))
		c.AwaitHealthy()
		if !c.Any().Store.Ownership().HasPacks() {
			t.Error("the owner has forgotten its level marker")
		}
		c.Archive(c.shard, "c")
		c.Kill()
		if faults := nodetest.Faults(t, c.Bucket); len(faults) > 0 {
			t.Errorf("fsck finds %v, want nothing", faults)
		}
		next, _ := c.Restored(c.Bucket, restore.Options{})
		next.Holds(c.shard, "a", "b", "c")
		if got := next.Any().Store.Ownership().Generation(); got != 4 {
			t.Errorf("the next restore has generation %d, want 4", got)
		}
		for _, undone := range []*nodetest.Cluster{first, second} {
			if err := undone.Nodes[0].TryStart(); !strings.Contains(fmt.Sprint(err), "was undone") {
				t.Errorf("start of an undone cluster: got %v, want a refusal", err)
			}
		}
	})
}

func TestAnInterruptedTakeBackCanBeRepeated(t *testing.T) {
	runOwner(t, nodetest.Options{}, func(t *testing.T, c bucketOwner) {
		o, unchanged := c.stop()
		c.takeOver(o)
		for allowed, err := 0, bucket.ErrUnavailable; err != nil; allowed++ {
			left := allowed
			err = c.takeBack(&interceptedWrites{c.Bucket, func(string) error {
				if left--; left < 0 {
					return bucket.ErrUnavailable
				}
				return nil
			}})
			if left >= 0 {
				c.Must(err)
			}
		}
		unchanged()
		c.Start()
		c.Holds(c.shard, "a", "b")
	})
}

func TestATakeBackStopsARunningRestore(t *testing.T) {
	for _, suffix := range []string{".seg", ".pack", ".part", "-0000000000000001", "shared-objects.json", ".a"} {
		runOwner(t, nodetest.Options{}, func(t *testing.T, c bucketOwner) {
			o, unchanged := c.stop()
			next := nodetest.New(t, nodetest.Options{Bucket: &interceptedWrites{c.Bucket, func(key string) error {
				if strings.HasSuffix(key, suffix) {
					return c.takeBack(c.Bucket)
				}
				return nil
			}}})
			for range 2 {
				if _, err := next.Restore(o); !strings.Contains(fmt.Sprint(err), "was undone") {
					t.Errorf("a restore that was taken back while it wrote %s: got %v, want a refusal", suffix, err)
				}
				unchanged()
			}
		})
	}
}

func TestAClusterThatStartsDuringATakeBackKeepsItsClaim(t *testing.T) {
	runOwner(t, nodetest.Options{}, func(t *testing.T, c bucketOwner) {
		next := c.takeOver(restore.Options{})
		err := c.takeBack(&interceptedWrites{c.Bucket, func(string) error {
			next.Start()
			return nil
		}})
		_, forced := owner.TakeBack(c.Context(), c.Bucket, c.id, true)
		if !errors.Is(err, meta.ErrConflict) || !errors.Is(forced, meta.ErrConflict) || len(c.Keys(owner.Folder)) > 0 {
			t.Errorf("got %v, with force %v, and the objects %q; want two conflicts and no object", err, forced, c.Keys(owner.Folder))
		}
		next.Archive(c.shard, "b")
		next.Holds(c.shard, "a", "b")
	})
}

func TestATakeBackBelowLevel4NeedsForce(t *testing.T) {
	runOwner(t, nodetest.Options{}, func(t *testing.T, c bucketOwner) {
		_, unchanged := c.stop()
		// A restore by release 0.3.0 writes a claim, and no notes.
		old, err := tiering.New(tiering.Options{Bucket: c.Bucket, Cluster: meta.ClusterID{9}})
		c.Must(err)
		_, err = old.Ownership().Claim(c.Context(), tiering.ClaimOptions{Level: 3, Takeover: true})
		c.Must(errors.Join(err, old.Close()))
		if err := c.takeBack(c.Bucket); !strings.Contains(fmt.Sprint(err), "--force") {
			t.Errorf("got %v, want advice about --force", err)
		}
		_, err = owner.TakeBack(c.Context(), c.Bucket, c.id, true)
		c.Must(err)
		unchanged()
		next := c.takeOver(restore.Options{})
		next.Start()
		next.Archive(c.shard, "c")
		if _, err := owner.TakeBack(c.Context(), c.Bucket, c.id, true); !errors.Is(err, meta.ErrConflict) {
			t.Errorf("a forced take-back from a cluster that has archived: got %v, want a refusal", err)
		}
	})
}

func TestAResumedRestoreLeavesALaterClusterItsBucket(t *testing.T) {
	runOwner(t, nodetest.Options{}, func(t *testing.T, c bucketOwner) {
		c.Kill()
		stale := nodetest.New(t, nodetest.Options{Bucket: &interceptedWrites{c.Bucket, func(key string) error {
			if strings.HasPrefix(key, "journal/") {
				return bucket.ErrDenied
			}
			return nil
		}}})
		_, interrupted := stale.Restore(restore.Options{})
		next := c.takeOver(restore.Options{})
		if _, err := stale.Restore(restore.Options{}); interrupted == nil || !errors.Is(err, meta.ErrForeign) {
			t.Errorf("the restore ended with %v and then with %v, want a failure and then ErrForeign", interrupted, err)
		}
		next.Start()
		next.Holds(c.shard, "a")
	})
}

func TestABrokerSeemsAliveWhileItsHeartbeatRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, end := mem.New("own"), time.Now().Add(time.Hour)
		go owner.Heartbeat(t.Context(), b, "b1", func() bool { return time.Now().Before(end) })
		for _, want := range []bool{true, false} {
			time.Sleep(40 * time.Minute)
			if last, err := owner.ReadRunning(t.Context(), b); err != nil || last.SeemsAlive() != want {
				t.Errorf("the last heartbeat is %v, %v; want alive = %t", last, err, want)
			}
		}
	})
}
