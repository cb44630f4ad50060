package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func (c *client) epochEnd(topic string, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	c.t.Helper()
	return do[*kmsg.OffsetForLeaderEpochResponse](c, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}},
	}}).Topics[0].Partitions[0]
}

func (c *client) wantEpochEnd(epoch int32, want int64) {
	c.t.Helper()
	if got := c.epochEnd("orders", epoch); got.ErrorCode != 0 || got.EndOffset != want || want >= 0 && got.LeaderEpoch != epoch {
		c.t.Fatalf("end of leader epoch %d = %+v, want offset %d", epoch, got, want)
	}
}

// epochAbove returns the leader epoch of "orders" in Metadata, which must be above an earlier one.
func (c *client) epochAbove(earlier int32) int32 {
	c.t.Helper()
	m := do[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
	if p := m.Topics[0].Partitions; len(p) != 1 || p[0].LeaderEpoch <= earlier {
		c.t.Fatalf("metadata = %+v, want a leader epoch above %d", m.Topics[0], earlier)
	}
	return m.Topics[0].Partitions[0].LeaderEpoch
}

// fetchInEpoch fetches from "orders" as a client that knows a leader epoch.
func (c *client) fetchInEpoch(epoch int32, offset int64) []fetchAnswer {
	c.t.Helper()
	r := fetchOf("orders", offset)
	r.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
	return c.fetch(r)
}

// epochAfterReading returns the leader epoch that a consumer remembers after the batch at an offset.
func (c *client) epochAfterReading(offset int64) int32 {
	c.t.Helper()
	got := c.fetchInEpoch(-1, offset)[0]
	if len(got.RecordBatches) == 0 {
		c.t.Fatalf("fetch at offset %d = %+v, want records", offset, got)
	}
	info, err := batch.Check(fetchedBatches(got)[0])
	if err != nil {
		c.t.Fatal(err)
	}
	return info.LeaderEpoch
}

// restoredFromBucket destroys a cluster and returns one that was restored from its bucket.
func (w *world) restoredFromBucket(snapshot string) *world {
	w.t.Helper()
	w.Kill()
	o := w.settings.options()
	o.Bucket = w.Bucket
	c := nodetest.New(w.t, o)
	if _, err := c.Restore(restore.Options{Snapshot: snapshot}); err != nil {
		w.t.Fatalf("restore: %v", err)
	}
	return worldOf(w.t, w.settings, c)
}

func (w *world) snapshotForRestore() string {
	w.t.Helper()
	row, err := w.Any().Broker.Snapshots().TakeAndWait(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return row.ID.String()
}

func TestNoConsumerRewindsAfterAFailoverOrHibernation(t *testing.T) {
	s := hibernating()
	s.brokers = 3
	bubble(t, s, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, "a", "b")
		c := w.dial(w.Leader(id))
		first := c.epochAfterReading(0)
		w.Leader(id).Kill()
		w.Append(id, "c")
		w.Settle()

		c = w.dial(w.Leader(id))
		second := c.epochAbove(first)
		if got := c.epochAfterReading(2); got <= first || got > second {
			t.Errorf("leader epoch of the new leader's batch = %d, want above %d and at most %d", got, first, second)
		}
		check := func() {
			t.Helper()
			c.wantEpochEnd(first, 3)
			c.wantEpochEnd(second, 3)
			c.wantEpochEnd(second+100, -1)
			c.wantEpochEnd(-1, -1)
			wantFetched(t, c.fetchInEpoch(first, 2), "2:c")
			wantFetched(t, c.fetchInEpoch(second+100, 2), "code 75")
		}
		check()
		wantAsleep := w.awaitHibernation(id)
		check()
		wantAsleep()
	})
}

func TestAConsumerBeyondTheCutOfARestoreIsTold(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Archive(id, "a", "b")
		snapshot := w.snapshotForRestore()
		for range 3 { // The old cluster gets ahead in epochs.
			w.Nodes[0].Kill()
			w.revive(w.Nodes[0])
			w.Append(id, "lost")
		}
		c := w.dial(w.Nodes[0])
		behind, beyond := c.epochAfterReading(0), c.epochAfterReading(4)

		w = w.restoredFromBucket(snapshot)
		c = w.dial(w.Nodes[0])
		restored := c.epochAbove(beyond)
		check := func() {
			t.Helper()
			wantFetched(t, c.fetchInEpoch(beyond, 5), "code 74")
			c.wantEpochEnd(beyond, 2)
			c.wantEpochEnd(behind, 2)
		}
		check()
		w.Append(id, "c", "d", "e", "f") // The consumer's offset now names another record.
		check()
		wantFetched(t, c.fetchInEpoch(restored, 2), "2:c 3:d 4:e 5:f")
		c.wantEpochEnd(c.epochAfterReading(0), 6)
		c.wantEpochEnd(c.epochAfterReading(2), 6)

		r := listOffsetsOf(-1, "orders")
		r.Topics[0].Partitions[0].CurrentLeaderEpoch = beyond
		if got := do[*kmsg.ListOffsetsResponse](c, r).Topics[0].Partitions[0]; got.ErrorCode != kafka.CodeFencedLeaderEpoch {
			t.Errorf("ListOffsets in the old epoch = %+v, want FENCED_LEADER_EPOCH", got)
		}
	})
}

// Before format level 4, the catalog of a restored cluster knew only the last cut.
func TestTheCutsOfEarlierRestoresAreFoundInTheRecords(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.snapshotForRestore()
		var epochs []int32
		cuts := []int64{0, 7, 12, 15}
		kept := int64(0)
		for _, cut := range cuts {
			for ; kept < cut; kept++ {
				w.Archive(id, "kept")
			}
			w.Append(id, "lost")
			epochs = append(epochs, w.dial(w.Nodes[0]).epochAfterReading(kept))
			w = w.restoredFromBucket("")
			_, err := w.KV.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "cuts/" + id.Key(), Value: []byte(`{"level":1,"lineage":1,"cuts":[]}`)}}})
			w.Must(err)
			c := w.dial(w.Nodes[0])
			c.epochAbove(epochs[len(epochs)-1])
			for i, epoch := range epochs {
				c.wantEpochEnd(epoch, cuts[i])
			}
		}
		w.trimShard(id, 9)
		c := w.dial(w.Nodes[0])
		c.wantEpochEnd(epochs[1], 9)
		c.wantEpochEnd(epochs[2], 12)
	})
}

func TestAConsumerBeyondTheCutOfAnAbandonIsTold(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, "a", "b")
		w.Settle()
		survivor := w.Leader(id).Others()[0]
		survivor.Kill()
		w.Append(id, "lost")
		beyond := w.dial(w.Leader(id)).epochAfterReading(2)
		var lost []meta.StorageID
		for _, n := range survivor.Others() {
			member, _ := n.Broker.Identity()
			lost = append(lost, member.Storage)
			n.Kill()
		}
		w.revive(survivor)
		w.Settle()
		if _, err := survivor.Broker.Abandon(t.Context(), id, lost, false); err != nil {
			t.Fatal(err)
		}
		w.Append(id, "c", "d")

		c := w.dial(survivor)
		wantFetched(t, c.fetchInEpoch(beyond, 3), "code 74")
		c.wantEpochEnd(beyond, 2)
		wantFetched(t, c.fetchInEpoch(c.epochAbove(beyond), 2), "2:c 3:d")
		c.wantEpochEnd(c.epochAfterReading(0), 4)
	})
}
