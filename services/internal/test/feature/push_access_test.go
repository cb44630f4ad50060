package feature_test

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestPushIsNeitherResumedNorRemovedWithoutManage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Flags: []string{allowReceiver}}, func(t *testing.T, c *nodetest.Cluster) {
		w := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: t.Context()}}
		id := c.Create(jobsStream, 1)[0]
		w.push(nil)
		snapshot := brokertest.TakeSnapshot(t, c.Any().Broker, c.Any().Catalog)
		c.Delete(id)
		_, err := brokertest.Undelete(t, c.Any().Broker, snapshot, jobsStream, jobsStream, false)
		w.ok(err)
		c.Append(c.Shard(jobsStream, 0), "job")
		token, err := c.Any().Client.Tokens.CreateToken(w.ctx, &varvev1.CreateTokenRequest{Scopes: []string{"consume:n", "group:n/workers"}})
		w.ok(err)
		resume := &varvev1.ConfigureQueueRequest{Stream: jobsStream, Group: "workers", Settings: &varvev1.QueueSettings{Paused: new(false)}}
		remove := &varvev1.DeleteQueueRequest{Stream: jobsStream, Group: "workers"}
		for _, n := range c.Nodes {
			client := n.ClientWith(token.GetSecret())
			for call, err := range map[string]error{
				"ConfigureQueue": errorOf(client.Queues.ConfigureQueue(w.ctx, resume)),
				"DeleteQueue":    errorOf(client.Queues.DeleteQueue(w.ctx, remove)),
				"DeleteGroup":    errorOf(client.Consumers.DeleteGroup(w.ctx, &varvev1.DeleteGroupRequest{Group: "n/workers", Streams: []string{jobsStream}})),
				"CommitPositions": errorOf(client.Groups.CommitPositions(w.ctx, &varvev1.CommitPositionsRequest{
					Stream: jobsStream, Group: "workers", Commits: []*varvev1.PositionCommit{{Position: &varvev1.PositionCommit_Forget{Forget: true}}},
				})),
			} {
				if connect.CodeOf(err) != connect.CodePermissionDenied {
					t.Errorf("%s = %v, want permission denied", call, err)
				}
			}
		}
		if !w.describePush().GetPausedByRestore() {
			t.Error("a refused call has resumed the push")
		}
		w.ok(errorOf(c.Any().Client.Queues.ConfigureQueue(w.ctx, resume)))
		consumer := c.Any().ClientWith(token.GetSecret()).Queues
		w.ok(errorOf(consumer.ConfigureQueue(w.ctx, resume)))
		w.ok(errorOf(w.pushes().DeletePush(w.ctx, &varvev1.DeletePushRequest{Stream: jobsStream, Group: "workers"})))
		w.ok(errorOf(consumer.DeleteQueue(w.ctx, remove)))
	})
}

func TestPushGuardAllowsTheDeleteOfAGroupThatIsPartlyAQueue(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.set(&varvev1.QueueSettings{})
		w.ok(w.client.ForgetPosition(w.ctx, sdk.Shard{Stream: jobsStream}, "workers"))
		w.Commit(w.shard(0), "workers", 0)
		w.ok(errorOf(w.Any().Client.Consumers.DeleteGroup(w.ctx, &varvev1.DeleteGroupRequest{Group: "n/workers", Streams: []string{jobsStream}})))
		if left := w.internalStreams(); len(left) > 0 {
			t.Errorf("the internal streams are %v, want none", left)
		}
	})
}

// consumerOn returns a client whose token owns the queue, and lacks the verb "manage".
func (w *pushWorld) consumerOn(n *nodetest.Node) *nodetest.Client {
	token, err := n.Client.Tokens.CreateToken(w.ctx, &varvev1.CreateTokenRequest{Scopes: []string{"consume:n", "group:n/workers"}})
	w.ok(err)
	return n.ClientWith(token.GetSecret())
}

func TestPushGuardNeedsTheAnswerOfEveryShard(t *testing.T) {
	options := nodetest.Options{Tokens: true, Flags: []string{allowReceiver, "--hibernate-after=30s", "--cache-disk=0", "--shared-below=0"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		w, n, ids := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: t.Context()}}, c.Any(), c.Create(jobsStream, 2)
		w.ok(errorOf(n.Client.Queues.ConfigureQueue(w.ctx, &varvev1.ConfigureQueueRequest{Stream: jobsStream, Group: "workers"})))
		before, err := n.Broker.Positions(w.ctx, ids[1], "workers")
		w.ok(err)
		w.push(nil)
		c.AwaitHibernation(ids...)
		n.Restart(0)
		// Only the first shard has the push, as after a request that failed halfway.
		w.ok(errorOf(n.Broker.Commit(w.ctx, ids[1], broker.Commit{Group: "workers", Forget: true})))
		w.ok(errorOf(n.Broker.Commit(w.ctx, ids[1], broker.Commit{Group: "workers", Queue: before.Groups[0].Queue.Settings})))
		consumer := w.consumerOn(n)
		time.AfterFunc(11*time.Second, c.BucketOutage()) // It outlasts one call to the first shard.
		if _, err := consumer.Queues.DeleteQueue(w.ctx, &varvev1.DeleteQueueRequest{Stream: jobsStream, Group: "workers"}); err == nil {
			t.Fatal("DeleteQueue succeeded, want a refusal")
		}
		w.describePush()
	})
}

// keySigner is a bucket.Presigner whose URLs lead nowhere.
type keySigner struct{}

func (keySigner) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "signed:" + key, nil
}

func TestPushSecretIsInNoSignedSegment(t *testing.T) {
	options := nodetest.Options{Flags: []string{allowReceiver, "--shared-below=0"}, Tune: nodetest.SignedBy(keySigner{})}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		w := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: c.Context()}}
		id := c.Create(jobsStream, 1)[0]
		c.Archive(id, "before")
		w.push(nil)
		c.Archive(id, "during")
		w.ok(errorOf(c.Any().Client.Queues.DeleteQueue(w.ctx, &varvev1.DeleteQueueRequest{Stream: jobsStream, Group: "workers"})))
		c.Archive(id, "after")
		var signed []bool
		c.Eventually("three segments are located", func() bool {
			found, err := c.Any().Client.Streams.LocateSegments(w.ctx, &varvev1.LocateSegmentsRequest{Stream: jobsStream})
			w.ok(err)
			signed = nil
			for _, span := range found.GetSpans() {
				signed = append(signed, strings.HasPrefix(span.GetUrl(), "signed:"))
			}
			return len(signed) == 3
		})
		if want := []bool{true, false, true}; !slices.Equal(signed, want) {
			t.Errorf("signed = %v, want %v", signed, want)
		}
	})
}

func TestPushSecretCheckDoesNotWaitOutABucketOutage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}, Tune: nodetest.SignedBy(keySigner{})}, func(t *testing.T, c *nodetest.Cluster) {
		c.Archive(c.Create(jobsStream, 1)[0], "record")
		locate := func(throughServer bool) (url string) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			found, err := c.Any().Client.Streams.LocateSegments(ctx, &varvev1.LocateSegmentsRequest{Stream: jobsStream, ThroughServer: throughServer})
			c.Must(cmp.Or(err, ctx.Err()))
			for _, span := range found.GetSpans() {
				url = span.GetUrl()
			}
			return url
		}
		c.Eventually("the broker has the segment's index", func() bool { return locate(true) != "" })
		end := c.BucketOutage()
		defer end()
		if url := locate(false); !strings.HasPrefix(url, "/") {
			t.Errorf("the URL during the outage is %q, want a path on the broker", url)
		}
		end()
		if url := locate(false); !strings.HasPrefix(url, "signed:") {
			t.Errorf("the URL after the outage is %q, want a signed one", url)
		}
	})
}
