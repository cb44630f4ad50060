package feature_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// refuseReads keeps the hibernating shards from waking whose names contain a text. Each needs objects of its own.
func refuseReads(c *nodetest.Cluster, text string) (end func()) {
	var ends []func()
	for _, n := range c.Nodes {
		ends = append(ends, n.Faults.Inject(fault.Fault{Times: -1, Before: bucket.ErrDenied, Match: func(call fault.Call) bool {
			return call.Op != fault.Put && strings.Contains(call.Key, text)
		}}))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

func statusOf(n *nodetest.Node, name job.Name) job.Status {
	all := n.Node.Jobs.Statuses()
	return all[slices.IndexFunc(all, func(s job.Status) bool { return s.Name == name })]
}

func TestSourcesThatCannotBeWokenHideNoOthersFromAFeed(t *testing.T) {
	const broken = 300 // More than a page of notes.
	flags := []string{"--hibernate-after=2s", "--shared-below=0"}
	nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &feedWorld{Cluster: c}
		w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
		w.feed = w.Shard(feedStream, 0)
		resume := w.stall()
		w.writeMany("n/chat/broken", broken, 0)
		time.Sleep(time.Second)
		healthy := w.source("healthy", "the newest")
		w.Within(5*time.Minute, "all sources hibernate", func() bool { return w.Hibernates(healthy) && w.sum("varve_shards") <= 1 })
		w.Any().Kill() // Its cache has the sources' manifests.
		mend := refuseReads(c, "broken")
		w.Nodes[0].Start()
		resume()
		w.Eventually("the healthy source is copied", func() bool { return slices.Contains(w.Read(w.feed, 0), "the newest") })
		if s := statusOf(w.Any(), job.Wake); s.Backlog < broken || s.Failures < broken || !strings.Contains(s.LastError, "n/chat/broken") {
			t.Errorf("status of waking = %+v, want the failures of %d sources", s, broken)
		}
		mend()
		w.awaitCopies(broken + 1)
	})
}

func TestShardsThatCannotBeWokenHideNoOthersFromTheirRetention(t *testing.T) {
	const broken = 120 // More than a page of due shards.
	flags := []string{"--hibernate-after=2s", "--shared-below=0"}
	nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		write := func(name string, shards uint32) []meta.ShardID {
			settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(10 * time.Minute)}
			ids := c.CreateWith(&varvev1.CreateStreamRequest{Stream: name, Shards: shards, Settings: settings})
			c.Fill(ids, 1)
			c.AwaitHibernation(ids...)
			return ids
		}
		for i := range 2 {
			write(fmt.Sprint("n/broken", i), broken/2)
		}
		healthy := write("n/healthy", 1)[0]
		c.Any().Kill() // Its cache has the shards' manifests.
		defer refuseReads(c, "broken")()
		c.Nodes[0].Start()
		time.Sleep(16 * time.Minute)
		ends, err := c.Any().SDK().CheckTail(c.Context(), sdk.Shard{Stream: healthy.Stream.String()})
		if err != nil || ends.Start != 1 {
			t.Errorf("the healthy shard has the ends %+v (error %v), want its record expired", ends, err)
		}
		if s := statusOf(c.Any(), job.Wake); s.Backlog < broken {
			t.Errorf("status of waking = %+v, want a backlog of at least %d", s, broken)
		}
	})
}
