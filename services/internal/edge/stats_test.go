package edge_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/servicetest"
)

func contentsOf(t *testing.T, client *sdk.Client, stream string) *varvev1.Contents {
	t.Helper()
	s, err := client.StreamStats(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	return s.GetContents()
}

func TestStatsOfAShardLedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader, client := c.Nodes[1], c.dial(string(c.Nodes[0].ID)+":4400")
		id := c.ledBy(leader, "n/s")
		c.Archive(id, "a", "b")
		time.Sleep(time.Second)
		last := c.Append(id, "c")
		time.Sleep(time.Second)
		before := contentsOf(t, client, "n/s")
		if before.GetRecords() != uint64(last.Next) || before.GetBytes() == 0 || !before.GetLastAppendTime().AsTime().Equal(last.Time.Time()) {
			t.Fatalf("contents = %v, want %d records, their bytes, and the last append at %s", before, last.Next, last.Time.Time())
		}

		measured := make(chan *sdk.Rates)
		go func() {
			rates, err := client.MeasureRates(t.Context(), 2*time.Second, 0)
			if err != nil {
				t.Error(err)
			}
			measured <- rates
		}()
		time.Sleep(time.Second)
		c.Append(id, "d", "e", "f", "g")
		if r := <-measured; len(r.GetBrokers()) != 3 || len(r.GetStreams()) != 1 || r.GetStreams()[0].GetRecordsPerSecond() != 2 || r.GetBrokers()[1].GetRecordsPerSecond() != 2 {
			t.Errorf("rates = %v, want 3 brokers, and 2 records a second for the stream and its leader", r)
		}

		c.hangUp(leader)
		if got := contentsOf(t, client, "n/s"); got.Records != nil || got.Bytes != nil || got.GetUnknownReason() == "" {
			t.Errorf("contents with the leader unreachable = %v, want unknown figures and a reason", got)
		}
	})
}

func TestLatenciesOfAPeriodAreSummedOverBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		client := c.dial(string(c.Nodes[0].ID) + ":4400")
		here, elsewhere := c.ledBy(c.Nodes[0], "n/here"), c.ledBy(c.Nodes[1], "n/elsewhere")
		c.Append(here, "before the period")
		measured := make(chan *sdk.Rates)
		go func() {
			rates, err := client.MeasureRates(t.Context(), 30*time.Second, 0)
			if err != nil {
				t.Error(err)
			}
			measured <- rates
		}()
		time.Sleep(time.Second)
		c.Append(here, "a")
		c.Append(elsewhere, "b")
		c.Append(elsewhere, "c")
		ranges := (<-measured).GetLatency()
		batches, below := uint64(0), time.Duration(0)
		for _, r := range ranges {
			if r.GetBatches() == 0 || r.GetMax().AsDuration() <= below {
				t.Errorf("latency = %v, want ascending ranges, none of them empty", ranges)
			}
			batches, below = batches+r.GetBatches(), r.GetMax().AsDuration()
		}
		if batches != 3 {
			t.Errorf("latency = %v, want the 3 batches of the period", ranges)
		}
	})
}

func TestStatsNeitherWakeAShardNorKeepItAwake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, func(_ int, o *servicetest.Options) { o.Sleep = 5 * time.Second })
		n, client := c.Nodes[0], c.dial(string(c.Nodes[0].ID)+":4400")
		id := n.Create("n/s")
		last := c.Append(id, "a", "b", "c")
		for range 30 {
			time.Sleep(time.Second)
			contentsOf(t, client, "n/s")
		}
		got := contentsOf(t, client, "n/s")
		if got.GetRecords() != 3 || got.GetBytes() == 0 || !got.GetLastAppendTime().AsTime().Equal(last.Time.Time()) {
			t.Errorf("contents = %v, want 3 records, their bytes, and the last append at %s", got, last.Time.Time())
		}
		if row, err := n.Catalog.Shard(t.Context(), id); err != nil || row.State != catalog.ShardHibernating {
			t.Errorf("shard is %s, %v, want it hibernating", row.State, err)
		}
	})
}

func TestStatsAreListedInPagesAcrossNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		want := []string{"a/A", "a/B@x", "a/b/c", "b/a", "default/z"}
		for _, name := range want {
			c.Nodes[0].Create(name)
		}
		stats := varvev1connect.NewStatsServiceClient(c.http(), fmt.Sprintf("http://%s:4400", c.Nodes[0].ID))
		var got []string
		for r := (&varvev1.ListStreamStatsRequest{PageSize: 2}); ; {
			page, err := stats.ListStreamStats(t.Context(), r)
			if err != nil || len(page.GetStreams()) > 2 {
				t.Fatalf("page = %v, %v, want at most 2 streams", page, err)
			}
			for _, s := range page.GetStreams() {
				got = append(got, s.GetStream().GetName())
			}
			if r.PageToken = page.GetNextPageToken(); r.PageToken == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("streams = %q, want %q", got, want)
		}
	})
}
