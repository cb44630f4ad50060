package kafka_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// listOffsetsOf returns a request for the first partition of each topic.
func listOffsetsOf(timestamp int64, topics ...string) *kmsg.ListOffsetsRequest {
	r := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1}
	for _, topic := range topics {
		r.Topics = append(r.Topics, kmsg.ListOffsetsRequestTopic{
			Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, CurrentLeaderEpoch: -1}},
		})
	}
	return r
}

func (c *client) listOffset(topic string, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	return do[*kmsg.ListOffsetsResponse](c, listOffsetsOf(timestamp, topic)).Topics[0].Partitions[0]
}

func (c *client) wantListed(topic string, timestamp, offset, created int64) {
	c.t.Helper()
	if got := c.listOffset(topic, timestamp); got.ErrorCode != 0 || got.Offset != offset || got.Timestamp != created {
		c.t.Fatalf("look-up of timestamp %d = %+v, want offset %d and timestamp %d", timestamp, got, offset, created)
	}
}

// The answers are compared with a linear search, wherever the records are stored.
func TestListOffsetsFindsTheFirstRecordByCreateTime(t *testing.T) {
	indexed := inSegments(hibernating())
	indexed.store = func(o *tiering.Options) { o.BlockSize = 400 }
	for name, s := range map[string]settings{"indexed segments": indexed, "packs": hibernating()} {
		t.Run(name, func(t *testing.T) {
			bubble(t, s, func(t *testing.T, w *world) {
				id, random := w.createTopic("orders", 1).Shard(0), rand.New(rand.NewPCG(1, 2))
				var times []int64
				start := 0
				add := func(batches int, last recordapi.Ack) {
					for i := range batches {
						records := make([]batch.Record, 1+random.IntN(4))
						for k := range records {
							// The times tend to rise, and a few are far ahead.
							records[k].Time = int64(len(times) + random.IntN(30) + 400*(random.IntN(150)/149))
							times = append(times, records[k].Time)
						}
						level := recordapi.AckQuorum
						if i == batches-1 {
							level = last
						}
						w.storeRecords(id, level, records...)
					}
				}
				check := func() {
					t.Helper()
					c := w.dial(w.Nodes[0])
					defer c.close()
					live := times[start:]
					c.wantListed("orders", -1, int64(len(times)), -1)
					c.wantListed("orders", -2, int64(start), -1)
					for range 12 {
						asked := int64(random.IntN(len(times) + 50))
						if i := slices.IndexFunc(live, func(created int64) bool { return created >= asked }); i >= 0 {
							c.wantListed("orders", asked, int64(start+i), live[i])
						} else {
							c.wantListed("orders", asked, -1, -1)
						}
					}
					if len(live) == 0 {
						c.wantListed("orders", -3, -1, -1)
						return
					}
					largest := slices.Max(live)
					c.wantListed("orders", -3, int64(start+slices.Index(live, largest)), largest)
					c.wantListed("orders", largest+1, -1, -1)
				}
				trim := func(before int) {
					start = before
					w.trimShard(id, meta.Offset(before))
				}

				check()
				add(10, recordapi.AckQuorum)
				check()
				for range 3 {
					add(100, recordapi.AckArchive)
				}
				add(10, recordapi.AckQuorum)
				check()
				trim(slices.Index(times, slices.Max(times[:200])) + 1)
				check()
				wantAsleep := w.awaitHibernation(id)
				check()
				w.Nodes[0].Kill()
				w.revive(w.Nodes[0])
				check()
				wantAsleep()
				trim(len(times) - 40)
				add(5, recordapi.AckQuorum)
				check()
				trim(len(times))
				check()
			})
		})
	}
}

func TestALookUpByTimeReadsIndexesInsteadOfRecords(t *testing.T) {
	s := inSegments(hibernating())
	s.store = func(o *tiering.Options) { o.BlockSize, o.ReadAhead, o.CacheBytes = 1000, -1, -1 }
	bubble(t, s, func(t *testing.T, w *world) {
		const segments, blocks = 3, 50
		id := w.createTopic("orders", 1).Shard(0)
		for i := range int64(segments * blocks) {
			level := recordapi.AckQuorum
			if i%blocks == blocks-1 {
				level = recordapi.AckArchive
			}
			w.storeRecords(id, level, batch.Record{Time: i, Value: make([]byte, 1000)})
		}
		w.awaitHibernation(id)
		c, faults := w.dial(w.Nodes[0]), w.Nodes[0].Faults
		for _, want := range []int64{segments, 0} {
			faults.ResetCounts()
			c.wantListed("orders", 1000, -1, -1)
			if got := faults.Count(fault.Get); got != want {
				t.Errorf("the look-up read %d ranges of segments, want %d", got, want)
			}
		}
	})
}

func TestListOffsetsRefusesWhatItCannotAnswer(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		c := w.dial(w.Nodes[0])
		old, beyond := listOffsetsOf(-3, "orders"), listOffsetsOf(-1, "orders")
		old.Version, beyond.Topics[0].Partitions[0].Partition = 6, 1
		for r, want := range map[*kmsg.ListOffsetsRequest]int16{
			old:                                   kafka.CodeUnsupportedVersion,
			listOffsetsOf(-4, "orders"):           kafka.CodeUnsupportedVersion,
			listOffsetsOf(-1, "orders", "orders"): kafka.CodeInvalidRequest,
			beyond:                                kafka.CodeUnknownTopicOrPartition,
			listOffsetsOf(-1, "missing", "a/b"):   kafka.CodeUnknownTopicOrPartition,
		} {
			for _, topic := range do[*kmsg.ListOffsetsResponse](c, r).Topics {
				if got := topic.Partitions[0]; got.ErrorCode != want || got.Offset != -1 {
					t.Errorf("answer to %+v = %+v, want code %d and offset -1", r, got, want)
				}
			}
		}
		if got := do[*kmsg.ListOffsetsResponse](c, listOffsetsOf(-1)); len(got.Topics) != 0 {
			t.Errorf("answer to an empty request = %+v, want no topic", got)
		}
	})
}

func TestPollingWakesNoTopicAndKeepsNoneAwake(t *testing.T) {
	bubble(t, hibernating(), func(t *testing.T, w *world) {
		var names []string
		var ids []meta.ShardID
		tails := fetchOf("")
		tails.Topics = nil
		topics := *pollingTopics
		if testing.Short() {
			topics = 10
		}
		for i := range topics {
			names = append(names, fmt.Sprint("topic-", i))
			ids = append(ids, w.createTopic(names[i], 1).Shard(0))
			w.Append(ids[i], "a", "b")
			tails.Topics = append(tails.Topics, fetchOf(names[i], 2).Topics[0])
		}
		// Each group has positions in 50 topics.
		groups := map[string][]string{}
		for topics := range slices.Chunk(names, 50) {
			m := w.groupClient(fmt.Sprint("group-", len(groups)), "")
			for _, topic := range topics {
				m.commit(topic, 0, 1)
			}
			groups[m.group] = topics
			m.close()
		}
		var c *client
		poll := func(timestamp, want int64) {
			t.Helper()
			for _, topic := range do[*kmsg.ListOffsetsResponse](c, listOffsetsOf(timestamp, names...)).Topics {
				if got := topic.Partitions[0]; got.ErrorCode != 0 || got.Offset != want {
					t.Fatalf("look-up of %d in %s = %+v, want offset %d", timestamp, topic.Topic, got, want)
				}
			}
		}
		polled := make(chan struct{})
		go func() { // Hibernation may refuse one of these look-ups, which a monitor repeats.
			defer close(polled)
			for range 6 {
				for _, name := range names {
					_, _ = w.Nodes[0].API.Records.FindOffset(t.Context(), w.root, recordapi.OffsetRequest{
						ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "default/" + name}}, Believed: meta.NoLeaderEpoch,
					})
				}
				time.Sleep(41 * time.Second)
			}
		}()
		wantAsleep := w.awaitHibernation(ids...)
		<-polled
		c = w.dial(w.Nodes[0])
		faults := w.Nodes[0].Faults

		c.monitorGroups(names, groups)

		// Only the first look-up of the earliest offset needs the bucket.
		poll(-2, 0)
		faults.Outage(errors.New("the bucket is down"))
		poll(-2, 0)
		poll(-1, 2)
		for range 2 {
			wantFetched(t, c.fetch(fetchWaiting(tails)), make([]string, len(names))...)
		}
		faults.Clear()
		wantAsleep()
	})
}

// monitorGroups sends what a lag monitor sends before it asks for the ends of the partitions. Each
// group must have the position 1 in its topics.
func (c *client) monitorGroups(topics []string, groups map[string][]string) {
	c.t.Helper()
	for _, r := range []*kmsg.MetadataRequest{{Version: 12}, metadataOf(topics...)} {
		got := do[*kmsg.MetadataResponse](c, r).Topics
		if len(got) != len(topics) {
			c.t.Fatalf("Metadata has %d topics, want %d", len(got), len(topics))
		}
		for _, topic := range got {
			if topic.ErrorCode != 0 || topic.Partitions[0].ErrorCode != 0 || topic.Partitions[0].Leader < 0 {
				c.t.Fatalf("metadata of %s = %+v, want a leader", *topic.Topic, topic)
			}
		}
	}
	var names []string
	for _, g := range do[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{Version: 5}).Groups {
		names = append(names, g.Group)
	}
	located := do[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: names}).Coordinators
	described := do[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Version: 5, Groups: names}).Groups
	if len(names) != len(groups) || len(located) != len(groups) || len(described) != len(groups) {
		c.t.Fatalf("%d groups are listed, %d located and %d described, want %d", len(names), len(located), len(described), len(groups))
	}
	for i, name := range names {
		if located[i].ErrorCode != 0 || described[i].State != "Empty" {
			c.t.Fatalf("group %s = %+v on %+v, want an empty group with a coordinator", name, described[i], located[i])
		}
		all, named := kmsg.OffsetFetchRequestGroup{Group: name}, kmsg.OffsetFetchRequestGroup{Group: name}
		for _, topic := range groups[name] {
			named.Topics = append(named.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: []int32{0}})
		}
		for _, asked := range []kmsg.OffsetFetchRequestGroup{all, named} {
			got := do[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{asked}}).Groups[0]
			if len(got.Topics) != len(groups[name]) || slices.ContainsFunc(got.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool { return t.Partitions[0].Offset != 1 }) {
				c.t.Fatalf("positions of %s = %+v, want 1 in each of %d topics", name, got, len(groups[name]))
			}
		}
	}
}

var pollingTopics = flag.Int("polled-topics", 80, "the number of hibernating topics that are polled")
