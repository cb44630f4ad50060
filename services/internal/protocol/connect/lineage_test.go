package connect_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// An abandon ends a running session. A new one goes on below the cut, in either format.
func TestSessionsAcrossAnAbandon(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		survivor := c.Nodes[0]
		id := c.LedBy(survivor, "logs/app")
		before := c.Append(id, "kept")
		old := before.GetLineage()
		streams := c.Nodes[0].Client.Streams
		// session returns a function that reads a session to its end.
		session := func(format varvev1.Format, follow bool) func() (lineages []uint64, err error) {
			s, err := streams.ReadSession(t.Context(), &varvev1.ReadSessionRequest{
				Heartbeat: durationpb.New(5 * time.Second),
				Read: &varvev1.ReadRequest{
					Stream: "logs/app", Start: &varvev1.ReadRequest_Offset{Offset: before.GetNextOffset()}, Lineage: &old, Format: format, Follow: follow,
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			return func() (lineages []uint64, err error) {
				defer func() { _ = s.Close() }()
				for len(lineages) < 2 && s.Receive() {
					lineages = slices.Compact(append(lineages, s.Msg().GetPage().GetLineage()))
				}
				return lineages, s.Err()
			}
		}
		running := session(varvev1.Format_FORMAT_BATCHES, true)
		client := c.Nodes[0].SDK()
		values := follow(t, func(ctx context.Context) iter.Seq2[sdk.Record, error] {
			return client.Read(ctx, "logs/app", sdk.FromOffset(0), sdk.Follow())
		})
		c.Settle()

		var lost []meta.StorageID
		for _, n := range c.Nodes[1:] {
			self, _ := n.Broker.Identity()
			lost = append(lost, self.Storage)
			n.Kill()
		}
		c.Settle()
		a, err := survivor.Broker.Abandon(t.Context(), id, lost, false)
		if err != nil {
			t.Fatal(err)
		}
		c.Append(id, "new")

		if lineages, err := running(); !slices.Equal(lineages, []uint64{old}) || !detailOf(t, err).GetRetryable() {
			t.Errorf("a running session: pages of lineages %v, %v; want only %d, then an error that is retried", lineages, err, old)
		}
		for _, format := range []varvev1.Format{varvev1.Format_FORMAT_BATCHES, varvev1.Format_FORMAT_RECORDS} {
			if lineages, err := session(format, false)(); err != nil || !slices.Equal(lineages, []uint64{uint64(a.New)}) {
				t.Errorf("a session in %v: pages of lineages %v, %v; want %d", format, lineages, err, a.New)
			}
		}
		c.Eventually("the SDK has read three records", func() bool { return len(values()) >= 3 })
		c.Settle()
		if got, want := values(), []string{"first", "kept", "new"}; !slices.Equal(got, want) {
			t.Errorf("the SDK read %q, want %q", got, want)
		}
	})
}
