package feature_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// deleter sends one request to delete default/s. It reports whether a client would take the answer for a success.
type deleter func(*nodetest.Cluster, *nodetest.Node) bool

func succeededOrGone(err error) bool {
	reason := nodetest.Detail(err).GetReason()
	return err == nil || reason == varvev1.Reason_REASON_NOT_FOUND || reason == varvev1.Reason_REASON_STREAM_DELETED
}

func deleters() map[string]deleter {
	byName := func(purge bool) deleter {
		return func(c *nodetest.Cluster, n *nodetest.Node) bool {
			return succeededOrGone(errorOf(n.Client.Catalog.DeleteStream(c.Context(), &varvev1.DeleteStreamRequest{Stream: "default/s", Whole: purge})))
		}
	}
	byPrefix := func(purge bool) deleter {
		return func(c *nodetest.Cluster, n *nodetest.Node) bool {
			return succeededOrGone(errorOf(n.Client.Prefixes.DeleteStreams(c.Context(), &varvev1.DeleteStreamsRequest{Prefix: "default/s*", Purge: purge})))
		}
	}
	return map[string]deleter{
		"delete": byName(false), "purge": byName(true), "delete by prefix": byPrefix(false), "purge by prefix": byPrefix(true),
		"HTTP": func(c *nodetest.Cluster, n *nodetest.Node) bool {
			response, _, err := n.Client.Do(c.Context(), http.MethodDelete, "/v1/stream/default/s", nil, nil)
			c.Must(err)
			return response.StatusCode < http.StatusInternalServerError
		},
		"Kafka": func(c *nodetest.Cluster, n *nodetest.Node) bool {
			response, err := n.DialKafka().Do(&kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{"s"}})
			c.Must(err)
			return response.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode != kafka.CodeRequestTimedOut
		},
	}
}

func TestDeleteSucceedsOnlyOnceTheBucketHasIt(t *testing.T) {
	for name, remove := range deleters() {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 2}, func(t *testing.T, c *nodetest.Cluster) {
				c.Archive(c.Create("default/s", 1)[0], "private")
				c.Snapshot()
				c.PauseJob(job.Journal)
				end := c.BucketOutage()
				for i, n := range c.Nodes {
					if remove(c, n) {
						t.Fatalf("attempt %d succeeds without the bucket", i+1)
					}
					if _, err := n.SDK().GetStream(c.Context(), "s"); err == nil {
						t.Fatalf("the stream exists after attempt %d", i+1)
					}
				}
				end()
				if !remove(c, c.Nodes[1]) {
					t.Fatal("the repetition fails with the bucket")
				}
				c.Kill()
				next, _ := c.Restored(c.Bucket, restore.Options{})
				if _, err := next.Any().SDK().GetStream(next.Context(), "s"); err == nil {
					t.Error("the restore has brought the stream back")
				}
			})
		})
	}
}

func TestADeleteDoesNotShareTheFailureOfAnEarlierAttempt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		n := c.Any()
		end := c.BucketOutage()
		background, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { // This is what a purge does, with pauses that grow to 30 seconds.
			_ = n.Broker.Store().Tombstones().Secure(background, meta.Tombstone{Stream: id.Stream, Through: id.Incarnation}, false)
		}()
		c.Advance(2 * time.Minute)
		end()
		defer time.AfterFunc(2*time.Second, cancel).Stop()
		if _, err := n.Client.Catalog.DeleteStream(c.Context(), &varvev1.DeleteStreamRequest{Stream: "n/s"}); err != nil {
			t.Errorf("the delete fails after the outage has ended: %v", err)
		}
	})
}

func TestRepeatedDeleteSucceedsAfterAnOutage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		client := c.Any().SDK()
		for _, remove := range []func() error{
			func() error { return errorOf(client.DeleteStream(c.Context(), "n/s", 0)) },
			func() error { return client.DeleteNamespace(c.Context(), "n") },
		} {
			end := c.BucketOutage()
			for range 2 {
				if err := remove(); !errors.Is(err, sdk.ErrUnavailable) || sdk.AppliedOf(err) != sdk.AppliedUnknown {
					t.Fatalf("without the bucket, the delete returns %v, want ErrUnavailable and an unknown outcome", err)
				}
			}
			end()
			c.Must(remove())
			if err := remove(); err == nil {
				t.Error("a delete succeeds after one that has succeeded, want it to find nothing")
			}
		}
	})
}

func TestPurgeNamesUndeletedCopies(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		undelete := func(stream, as string) {
			request := &sdk.Undelete{Stream: stream, As: as, Snapshot: c.Snapshot(), RequestId: as}
			c.Eventually("the undelete is done", func() bool {
				progress, err := c.Any().SDK().UndeleteStream(c.Context(), request)
				c.Must(err)
				return progress.GetDone()
			})
		}
		c.Archive(c.Create("n/users/bob", 1)[0], "private")
		undelete("n/users/bob", "n/users/bob2")
		undelete("n/users/bob2", "n/support/case")
		c.Snapshot()
		c.Kill()
		next, _ := c.Restored(c.Bucket, restore.Options{})
		client := next.Any().SDK()

		planned, err := client.DeleteStreams(next.Context(), "n/users/", sdk.DeleteStreamsOptions{Purge: true, DryRun: true})
		next.Must(err)
		if got, want := planned.GetUndeletedCopies(), []string{"n/support/case"}; !slices.Equal(got, want) {
			t.Errorf("the purge of the prefix names the copies %q, want %q", got, want)
		}
		for _, step := range []struct {
			purge  string
			copies []string
		}{{"n/users/bob", []string{"n/support/case", "n/users/bob2"}}, {"n/support/case", nil}, {"n/users/bob", []string{"n/users/bob2"}}} {
			purged, err := client.PurgeStream(next.Context(), step.purge, 0)
			next.Must(err)
			if got := purged.UndeletedCopies(); !slices.Equal(got, step.copies) {
				t.Errorf("the purge of %s names the copies %q, want %q", step.purge, got, step.copies)
			}
		}
	})
}
