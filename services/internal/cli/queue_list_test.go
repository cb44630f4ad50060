package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnOfflineStreamHidesOnlyItsOwnQueues(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		c.Fill(c.Create("n/archived", 1), 1)
		_, err := client.Queue("n/archived", "q").Configure(t.Context(), sdk.QueueSettings{})
		c.Must(err)
		c.AwaitHibernation(c.Shard("n/archived", 0))
		c.Must(c.Nodes[0].Stop())
		c.Nodes[0].Start()
		c.Create("n/awake", 1)
		_, err = client.Queue("n/awake", "q").Configure(t.Context(), sdk.QueueSettings{})
		c.Must(err)
		defer c.BucketOutage()()
		all, err := (&remote{wait: 5 * time.Second}).allQueues(t.Context(), client, "")
		if len(all) != 1 || all[0].Stream != "n/awake" || err == nil || !strings.Contains(err.Error(), "n/archived") {
			t.Errorf("queues = %+v, %v, want that of n/awake and an error for n/archived", all, err)
		}
	})
}

func TestListsOfQueuesAndGroupsDoNotAskOtherStreams(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		var sessions []meta.ShardID
		for i := range 30 {
			sessions = append(sessions, c.Create(fmt.Sprint("n/chat/", i), 1)...)
		}
		c.Fill(sessions, 1)
		c.AwaitHibernation(sessions...)
		c.Must(c.Nodes[0].Stop()) // The broker forgets the manifests, so a question to a session needs the bucket.
		c.Nodes[0].Start()
		c.Create("n/inbox", 1)
		_, err := client.Queue("n/inbox", "q").Configure(t.Context(), sdk.QueueSettings{})
		c.Must(err)
		_, err = c.Any().Client.Consumers.JoinGroup(t.Context(), &varvev1.JoinGroupRequest{Group: "n/g", Streams: []string{"n/inbox"}, Member: "member-1"})
		c.Must(err)
		defer c.BucketOutage()()

		r := &remote{wait: 5 * time.Second}
		if all, err := r.allQueues(t.Context(), client, "n"); err != nil || len(all) != 1 {
			t.Errorf("queues = %+v, %v, want that of n/inbox", all, err)
		}
		var out strings.Builder
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		cmd.SetOut(&out)
		if err := r.listAllGroups(cmd, client, "n"); err != nil || !strings.Contains(out.String(), "n/g") {
			t.Errorf("groups = %q, %v, want n/g", out.String(), err)
		}
	})
}
