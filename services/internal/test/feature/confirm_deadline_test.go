package feature_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func maxLagOf(limit time.Duration) *sdk.StreamSettings {
	return &sdk.StreamSettings{MaxCompactionLag: durationpb.New(limit)}
}

func (w *holdWorld) appendKeyed(values ...string) {
	for _, value := range values {
		w.Must(errorOf(w.Any().SDK().Append(w.Context(), heldStream, []sdk.Record{{Key: []byte("key"), Value: []byte(value)}})))
	}
}

func TestAMaximumCompactionLagAsksBeforeItRemovesJobs(t *testing.T) {
	withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(&sdk.StreamSettings{Compact: new(true)}), func(t *testing.T, w *holdWorld) {
		w.appendKeyed("1", "2")
		w.Advance(13 * time.Hour)
		for _, settings := range []*sdk.StreamSettings{maxLagOf(time.Hour), {Table: new(true)}} {
			wantQuestion(t, updateWith(w.Cluster, heldStream, settings), "unfinished jobs of queue workers")
		}
		w.Must(updateWith(w.Cluster, heldStream, maxLagOf(100*time.Hour)))
		w.Settle() // The change wakes the shard.
		wantQuestion(t, updateWith(w.Cluster, heldStream, maxLagOf(time.Hour)), "unfinished jobs of queue workers")

		w.drain(w.q, "1", "2")
		w.appendKeyed("young")
		w.Must(updateWith(w.Cluster, heldStream, maxLagOf(time.Hour)))
	})
}

func TestAMaximumCompactionLagAsksBeforeItRemovesUncopiedRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		w := &holdWorld{feedWorld: newFeedWorld(c)}
		w.Must(errorOf(w.Any().SDK().SetFeedPaused(w.Context(), feedStream, true)))
		w.CreateWith(&varvev1.CreateStreamRequest{Stream: heldStream, Settings: &sdk.StreamSettings{Compact: new(true)}})
		w.appendKeyed("1", "2")
		w.Advance(20 * time.Minute)
		wantQuestion(t, updateWith(c, heldStream, maxLagOf(20*time.Minute)), "records that feed "+feedStream+" has not copied")

		w.Must(errorOf(w.Any().SDK().SetFeedPaused(w.Context(), feedStream, false)))
		w.Within(5*time.Minute, "the change needs no confirmation once the feed has the records", func() bool {
			return updateWith(c, heldStream, maxLagOf(20*time.Minute)) == nil
		})
	})
}

func TestAlterConfigsKeepsTheMaximumCompactionLagOfATable(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const want = 100 * time.Hour
		c.CreateNamespace("default")
		settings := &sdk.StreamSettings{Compact: new(true), Table: new(true), MaxCompactionLag: durationpb.New(want)}
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/t", Settings: settings})
		response, err := c.Any().DialKafka().Do(&kmsg.AlterConfigsRequest{Version: 1, Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("compact")}},
		}}})
		c.Must(err)
		if code := response.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode; code != 0 {
			t.Fatalf("AlterConfigs is answered with code %d, want 0", code)
		}
		stream, err := c.Any().SDK().GetStream(c.Context(), "default/t")
		c.Must(err)
		if got := stream.GetEffective().GetMaxCompactionLag().AsDuration(); got != want {
			t.Errorf("the maximum compaction lag is %s, want %s", got, want)
		}
	})
}
