package recovery_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// switchBucket gives the stopped brokers another --objects.
func switchBucket(c *nodetest.Cluster, b bucket.Bucket) {
	c.Bucket = b
	for _, n := range c.Nodes {
		n.Faults = fault.New(c.Remote(b))
	}
}

func objectsOf(c *nodetest.Cluster) map[string][]byte {
	objects, err := nodetest.Objects(c.Context(), c.Bucket)
	c.Must(err)
	return objects
}

func wantOutdatedBucket(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, outdated.ErrBucket) || !strings.Contains(err.Error(), "--objects") {
		t.Fatalf("the broker ended with %v, want a refusal of the outdated bucket that names --objects", err)
	}
}

// copyThenArchive returns a shard with the records "a" and "b", and a copy of the bucket that has only the first.
func copyThenArchive(t *testing.T, c *nodetest.Cluster) (meta.ShardID, bucket.Bucket) {
	id := c.Create("app/orders", 1)[0]
	c.Archive(id, "a")
	c.Advance(3 * time.Minute)
	old := nodetest.CloneBucket(t, c.Bucket)
	c.Archive(id, "b")
	return id, old
}

func TestAnOutdatedCopyOfTheBucketIsRefused(t *testing.T) {
	crashAfter := func(d time.Duration) func(*nodetest.Cluster) {
		return func(c *nodetest.Cluster) {
			c.Advance(d)
			c.Kill()
		}
	}
	for name, test := range map[string]struct {
		brokers int
		flags   []string
		end     func(*nodetest.Cluster)
	}{
		"a stop":                  {end: stopBrokers},
		"a stop of three brokers": {end: stopBrokers, brokers: 3},
		"a crash after a pack":    {end: (*nodetest.Cluster).Kill},
		"a crash after a root":    {end: crashAfter(45 * time.Minute)},
		"a crash after a segment": {end: crashAfter(time.Second), flags: []string{"--shared-below=0"}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: test.brokers, Flags: test.flags}, func(t *testing.T, c *nodetest.Cluster) {
				original := c.Bucket
				id, old := copyThenArchive(t, c)
				test.end(c)

				switchBucket(c, old)
				before := objectsOf(c)
				for _, n := range c.Nodes {
					wantOutdatedBucket(t, n.TryStart())
				}
				if !maps.EqualFunc(objectsOf(c), before, slices.Equal) {
					t.Error("the refused bucket was changed")
				}

				switchBucket(c, nodetest.CloneBucket(t, original))
				c.Start()
				c.Holds(id, "a", "b")
			})
		})
	}
}

func TestAnOutdatedCopyIsRefusedAfterAnOutage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		original := c.Bucket
		id, old := copyThenArchive(t, c)
		c.Kill()
		switchBucket(c, old)
		before := objectsOf(c)
		end := c.BucketOutage()
		n := c.Nodes[0]
		n.Start()
		c.Append(id, "c")
		end()
		c.Within(time.Minute, "the broker exits", n.Exited)
		wantOutdatedBucket(t, n.Wait())
		if !maps.EqualFunc(objectsOf(c), before, slices.Equal) {
			t.Error("the refused bucket was changed")
		}

		switchBucket(c, original)
		c.Start()
		c.Holds(id, "a", "b", "c")
	})
}

func TestAnOutdatedCopyCanBeAdoptedOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		_, old := copyThenArchive(t, c)
		stopBrokers(c)
		switchBucket(c, old)
		first := c.Nodes[0]
		err := first.TryStart()
		wantOutdatedBucket(t, err)
		_, advice, _ := strings.Cut(err.Error(), "--adopt-bucket ")
		code, _, _ := strings.Cut(advice, ";")
		first.Flags = append(first.Flags, "--adopt-bucket="+code)
		for _, n := range c.Nodes {
			n.Start()
		}
		id := c.Create("app/later", 1)[0]
		c.Archive(id, "c")
		c.Kill()
		c.Start()
		c.Holds(id, "c")
	})
}

func TestACompleteBucketIsAccepted(t *testing.T) {
	move := func(t *testing.T, c *nodetest.Cluster) { switchBucket(c, nodetest.CloneBucket(t, c.Bucket)) }
	for name, restart := range map[string]func(*testing.T, *nodetest.Cluster) *nodetest.Cluster{
		"a copy after garbage collection": func(t *testing.T, c *nodetest.Cluster) *nodetest.Cluster {
			gone := c.Create("app/gone", 1)[0]
			c.Advance(time.Minute)
			earlier := c.Keys("packs/")
			c.Archive(gone, "x")
			uploaded := slices.DeleteFunc(c.Keys("packs/"), func(key string) bool { return slices.Contains(earlier, key) })
			c.Delete(gone)
			c.Within(3*time.Hour, "the last pack is deleted", func() bool {
				c.Advance(5 * time.Minute)
				return len(c.Keys(uploaded[0])) == 0
			})
			c.Kill()
			move(t, c)
			return c
		},
		"a copy of a restored cluster": func(t *testing.T, c *nodetest.Cluster) *nodetest.Cluster {
			stopBrokers(c)
			restored, _ := c.Restored(c.Bucket, restore.Options{})
			restored.Kill()
			move(t, restored)
			return restored
		},
		"the original without its journal": func(_ *testing.T, c *nodetest.Cluster) *nodetest.Cluster {
			stopBrokers(c)
			c.Must(c.Bucket.Delete(c.Context(), c.Keys(journal.Folder)))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				id, _ := copyThenArchive(t, c)
				c = restart(t, c)
				c.Start()
				c.Holds(id, "a", "b")
			})
		})
	}
}
