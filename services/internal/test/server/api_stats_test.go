package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		leader, client := c.Nodes[1], c.Nodes[0].SDK()
		id := c.LedBy(leader, "n/s")
		c.Archive(id, "a", "b")
		c.Settle()
		last := c.Append(id, "c")
		c.Settle()
		before := contentsOf(t, client, "n/s")
		if before.GetRecords() != last.GetNextOffset() || before.GetBytes() == 0 || !before.GetLastAppendTime().AsTime().Equal(last.GetAppendTime().AsTime()) {
			t.Fatalf("contents = %v, want %d records, their bytes, and the last append at %s", before, last.GetNextOffset(), last.GetAppendTime().AsTime())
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

		leader.Isolate()
		if got := contentsOf(t, client, "n/s"); got.Records != nil || got.Bytes != nil || got.GetUnknownReason() == "" {
			t.Errorf("contents with the leader unreachable = %v, want unknown figures and a reason", got)
		}
	})
}

func TestLatenciesOfAPeriodAreSummedOverBrokers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.Nodes[0].SDK()
		here, elsewhere := c.LedBy(c.Nodes[0], "n/here"), c.LedBy(c.Nodes[1], "n/elsewhere")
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
	options := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=5s"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		n, client := c.Nodes[0], c.Nodes[0].SDK()
		id := c.Create("n/s", 1)[0]
		last := c.Append(id, "a", "b", "c")
		for range 30 {
			time.Sleep(time.Second)
			contentsOf(t, client, "n/s")
		}
		got := contentsOf(t, client, "n/s")
		if got.GetRecords() != 3 || got.GetBytes() == 0 || !got.GetLastAppendTime().AsTime().Equal(last.GetAppendTime().AsTime()) {
			t.Errorf("contents = %v, want 3 records, their bytes, and the last append at %s", got, last.GetAppendTime().AsTime())
		}
		if row, err := n.Catalog.Shard(t.Context(), id); err != nil || row.State != catalog.ShardHibernating {
			t.Errorf("shard is %s, %v, want it hibernating", row.State, err)
		}
	})
}

func TestStatsAreListedInPagesAcrossNamespaces(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		want := []string{"a/A", "a/B@x", "a/b/c", "b/a", "default/z"}
		for _, name := range want {
			c.Create(name, 1)
		}
		stats := c.Nodes[0].Client.Stats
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

func TestStreamsAreFoundByAPartOfTheName(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		want := []string{"a/Needle", "b/x-needles", "needle/a"}
		for _, name := range want {
			c.Create(name, 1)
		}
		for i := range 1100 {
			c.Create(fmt.Sprint("b/hay-", i), 1)
		}
		var got []string
		for r := (&varvev1.ListStreamStatsRequest{PageSize: 1, Contains: "neeDle"}); ; {
			page, err := c.Nodes[0].Client.Stats.ListStreamStats(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range page.GetStreams() {
				got = append(got, s.GetStream().GetName())
			}
			if r.PageToken = page.GetNextPageToken(); r.GetPageToken() == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("found %q, want %q", got, want)
		}
	})
}
