package feature_test

import (
	"context"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

func TestAShardThatCannotWakeNamesTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, old *nodetest.Cluster) {
		old.Archive(old.Create("n/log", 1)[0], "a", "b")
		old.Kill()
		c, result := old.Restored(old.Bucket, restore.Options{})
		defer result.Close()
		client, shard := c.SDK(sdk.Options{}), sdk.Shard{Stream: "n/log"}
		end := c.BucketOutage()
		for name, call := range map[string]func(context.Context) error{
			"trim":          func(ctx context.Context) error { return errorOf(client.Trim(ctx, shard, 1)) },
			"check of tail": func(ctx context.Context) error { return errorOf(client.CheckTail(ctx, shard)) },
		} {
			// A deadline would reach the broker, whose answer to it usually comes too late.
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(25*time.Second, cancel)
			err := call(ctx)
			if err == nil || !strings.Contains(err.Error(), "when the bucket is reachable") {
				t.Errorf("the %s returns %v, want an error that names the bucket", name, err)
			}
		}
		end()
		c.Must(errorOf(client.Trim(c.Context(), shard, 1)))
	})
}

// listHook is a bucket that reports the prefix of each listing.
type listHook struct {
	bucket.Bucket
	listed func(prefix string)
}

func (b listHook) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	b.listed(prefix)
	return b.Bucket.List(ctx, prefix, after)
}

func TestAStartDoesNotBlameTheBucketForTheCatalog(t *testing.T) {
	var armed atomic.Bool
	log := &brokertest.Journal{}
	tune := func(n *nodetest.Node, o *node.Options) {
		o.Logger = log.Logger()
		o.Bucket = listHook{o.Bucket, func(prefix string) {
			if strings.HasPrefix(prefix, "claims/") && armed.Swap(false) {
				time.AfterFunc(6*time.Second, n.CutCatalog())
			}
		}}
	}
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].Kill()
		armed.Store(true)
		c.Nodes[0].Start()
		if !log.Has("the catalog did not answer, so the bucket") || log.Has("the bucket is unreachable") {
			t.Errorf("want that the log names the catalog and not the bucket, got:\n%s", log.End(20))
		}
	})
}

func TestAClockThatNothingCanVerifyNeedsAnOperator(t *testing.T) {
	var ahead atomic.Int64
	tune := func(n *nodetest.Node, o *node.Options) {
		nodetest.ShiftedClocks(&ahead)(n, o)
		o.Bucket = withoutClock{o.Bucket}
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(24 * time.Hour)}
		c.Archive(c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/log", Settings: settings})[0], "a")
		ahead.Store(int64(2 * time.Hour))
		c.Within(5*time.Minute, "all three clocks need an operator", func() bool {
			count := 0
			for _, p := range c.Health().GetProblemDetails() {
				if problem.Kind(p.GetKind()) == problem.Clock && !p.GetCanEndByItself() {
					count++
				}
			}
			return count == 3
		})
	})
}
