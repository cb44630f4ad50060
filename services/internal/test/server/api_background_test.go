package server_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// awaitNoRecords uses no shard, so that only the brokers' own work can remove the records.
func awaitNoRecords(c *nodetest.Cluster, stream string) {
	c.T.Helper()
	time.Sleep(3 * time.Minute)
	stats, err := c.Any().Client.Stats.GetStreamStats(c.Context(), &varvev1.GetStreamStatsRequest{Stream: stream})
	if contents := stats.GetStats().GetContents(); err != nil || contents.Records == nil || contents.GetRecords() > 0 {
		c.T.Errorf("%s has {%v} (error %v), want no records", stream, contents, err)
	}
}

func TestANewRetentionReachesShardsThatNoClientUses(t *testing.T) {
	for _, x := range []struct {
		brokers            int
		hibernate, restart bool
	}{{3, false, false}, {3, true, false}, {1, false, true}, {1, true, true}} {
		options := nodetest.Options{Brokers: x.brokers}
		if x.hibernate {
			options.Flags = []string{"--hibernate-after=5s"}
		}
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				ids := c.Create("n/s", 3)
				for _, id := range ids {
					c.Archive(id, "old")
				}
				if x.hibernate {
					c.AwaitHibernation(ids...)
				}
				resume := c.PauseJob(job.Housekeeping)
				_, err := c.Any().Client.Catalog.UpdateNamespace(t.Context(), &varvev1.UpdateNamespaceRequest{
					Namespace: "n", Settings: &varvev1.NamespaceSettings{Streams: &varvev1.StreamSettings{RetentionAge: durationpb.New(time.Minute)}},
					Confirm: true,
				})
				c.Must(err)
				if x.restart {
					c.Any().Restart(time.Second)
				}
				resume()
				awaitNoRecords(c, "n/s")
			})
		})
	}
}

func TestEveryProtocolAppendsWhileTheCatalogIsUnreachable(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id, n := c.Create("default/s", 1)[0], c.Any()
		c.Append(id, "before")
		time.Sleep(10 * time.Second) // The cached row expires.
		end := c.CatalogOutage()
		// This comes first, because a broker without a registration closes the connections of Kafka clients.
		n.Produce("s", 0, nodetest.Encode(t, batch.None, batch.Record{Value: []byte("kafka")}))
		time.Sleep(20 * time.Second)
		c.Append(id, "connect")
		_, _, err := n.Client.Do(c.Context(), "POST", "/v1/stream/default/s", http.Header{"Content-Type": {"text/plain"}}, []byte("http"))
		c.Must(err)
		end()
		c.Holds(id, "before", "kafka", "connect", "http")
	})
}

func TestNoBrokerServesATrimmedRecord(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 4}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		c.Archive(id, "a", "b", "c")
		for start := range uint64(4) {
			_, err := c.Any().Client.Streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "n/s", Before: start})
			c.Must(err)
			for _, n := range c.Nodes {
				page, err := n.Client.Streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "n/s", Start: &varvev1.ReadRequest_FromStart{FromStart: true}})
				if got := len(page.GetRecords()); err != nil || got != 3-int(start) {
					t.Errorf("after a trim to %d, broker %s serves %d records (error %v)", start, n.ID, got, err)
				}
			}
		}
	})
}

func TestAReadOfTheArchiveWaitsForALeaderThatRestarts(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 4}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		c.Archive(id, "a", "b", "c")
		c.Advance(2 * time.Second) // A follower that does not know of the archive yet would forward the read.
		leader := c.Leader(id)
		_, err := leader.Client.Streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "n/s", Before: 2})
		c.Must(err)
		leader.Kill()
		var reads sync.WaitGroup
		defer reads.Wait()
		for _, n := range c.Running() {
			reads.Go(func() {
				page, err := n.Client.Streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "n/s", Start: &varvev1.ReadRequest_FromStart{FromStart: true}})
				if got := len(page.GetRecords()); err != nil || got != 1 {
					t.Errorf("broker %s serves %d records (error %v), want the one after the trim", n.ID, got, err)
				}
			})
		}
		time.Sleep(200 * time.Millisecond) // This is the length of the outage.
		leader.Start()
	})
}

func TestAWaitingReaderLearnsOfANewShardAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(_ *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		read, records := make(chan error, 1), c.SDK(sdk.Options{}).Read(c.Context(), "n/s", sdk.FromTail(), sdk.Follow())
		go func() {
			for _, err := range records {
				read <- err
				return
			}
		}()
		time.Sleep(time.Second)
		c.Append(c.Grow("n/s", 2)[1], "new")
		c.Within(2*time.Second, "the reader gets the record", func() bool { return len(read) > 0 })
		c.Must(<-read)
	})
}
