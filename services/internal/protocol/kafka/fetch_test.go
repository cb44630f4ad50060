package kafka_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

type fetchAnswer = kmsg.FetchResponseTopicPartition

// fetchOf returns a request that does not wait, with an offset for each of a topic's first partitions.
func fetchOf(topic string, offsets ...int64) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.MinBytes, r.MaxBytes, r.Topics = 12, 1, 50<<20, []kmsg.FetchRequestTopic{{Topic: topic}}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
	}
	return r
}

// fetchWaiting makes a request wait for a minute.
func fetchWaiting(r *kmsg.FetchRequest) *kmsg.FetchRequest {
	r.MaxWaitMillis = 60_000
	return r
}

func (c *client) fetch(r *kmsg.FetchRequest) []fetchAnswer {
	c.t.Helper()
	c.send(r)
	return c.fetched()
}

func (c *client) fetched() (all []fetchAnswer) {
	c.t.Helper()
	for _, topic := range receive[*kmsg.FetchResponse](c).Topics {
		all = append(all, topic.Partitions...)
	}
	return all
}

// fetchedBatches splits the records of a partition.
func fetchedBatches(p fetchAnswer) (batches [][]byte) {
	for rest := p.RecordBatches; len(rest) > 0; {
		size := 12 + binary.BigEndian.Uint32(rest[8:])
		batches, rest = append(batches, rest[:size]), rest[size:]
	}
	return batches
}

// wantFetched compares each partition with a text: "code 3", or the records as "0:a 1:b".
func wantFetched(t *testing.T, got []fetchAnswer, want ...string) {
	t.Helper()
	var codec batch.Codec
	var texts []string
	for _, p := range got {
		var words []string
		if p.ErrorCode != 0 {
			words = append(words, fmt.Sprint("code ", p.ErrorCode))
		}
		if p.RecordBatches == nil {
			words = append(words, "null")
		}
		for _, data := range fetchedBatches(p) {
			for r, err := range codec.Records(data) {
				if err != nil {
					t.Fatalf("partition %d: %v", p.Partition, err)
				}
				words = append(words, fmt.Sprintf("%d:%s", r.Offset, strings.TrimRight(string(r.Value), ".")))
			}
		}
		texts = append(texts, strings.Join(words, " "))
	}
	if !slices.Equal(texts, want) {
		t.Fatalf("fetched %q, want %q", texts, want)
	}
}

// fetchPadded returns a value whose batch has a little more than n bytes.
func fetchPadded(value string, n int) string { return value + strings.Repeat(".", n) }

// storeRecords appends one batch.
func (w *world) storeRecords(id meta.ShardID, level recordapi.Ack, records ...batch.Record) {
	w.t.Helper()
	var codec batch.Codec
	data, err := codec.Encode(records, batch.None, batch.NoProducer())
	if err == nil {
		err = w.appendBatch(id, level, data)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) trimShard(id meta.ShardID, before meta.Offset) {
	w.t.Helper()
	request := recordapi.TrimRequest{ShardRef: api.ShardRef{Stream: streamRef(id), Shard: id.Shard}, Before: before}
	if _, err := w.Any().API.Records.Trim(w.t.Context(), w.root, request); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) rowOfShard(id meta.ShardID) catalog.ShardRow {
	w.t.Helper()
	row, err := w.Any().Catalog.Shard(w.t.Context(), id)
	if err != nil {
		w.t.Fatal(err)
	}
	return row
}

// inSegments makes every upload a segment of its shard, as a large one is by default.
func inSegments(s settings) settings {
	s.flags = append(slices.Clone(s.flags), "--shared-below=0")
	return s
}

// hibernating are the settings under which awaitHibernation works.
func hibernating() settings { return settings{flags: []string{"--hibernate-after=1m"}} }

// awaitHibernation waits until shards hibernate. It returns a function that checks that they have
// not been woken since.
func (w *world) awaitHibernation(ids ...meta.ShardID) (wantAsleep func()) {
	w.t.Helper()
	for _, id := range ids {
		w.Within(4*time.Minute, fmt.Sprintf("shard %s hibernates", id), func() bool { return w.Hibernates(id) })
	}
	w.Settle()
	var rows []catalog.ShardRow
	for _, id := range ids {
		row := w.rowOfShard(id)
		if row.State != catalog.ShardHibernating {
			w.t.Fatalf("shard %s is %s, want it to keep hibernating", id, row.State)
		}
		rows = append(rows, row)
	}
	return func() {
		w.t.Helper()
		for _, before := range rows {
			if now := w.rowOfShard(before.ID); now.Revision != before.Revision {
				w.t.Fatalf("shard %s is %s in epoch %d, want it to hibernate in epoch %d", now.ID, now.State, now.Epoch, before.Epoch)
			}
		}
	}
}

func TestFetchReturnsWholeBatchesAndNeverNullRecords(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st := w.createTopic("orders", 6)
		for i := range uint32(5) {
			w.Append(st.Shard(i), "a", "b", "c")
			w.Append(st.Shard(i), "d")
		}
		for shard, before := range map[uint32]meta.Offset{0: 1, 3: 3} { // A client's trim would archive the records.
			_, err := w.Nodes[0].Broker.Trim(t.Context(), st.Shard(shard), before)
			w.Must(err)
		}
		c := w.dial(w.Nodes[0])
		for version := int16(4); version <= 12; version++ {
			r := fetchOf("orders", 2, 4, 5, 2, -1, 0, 0)
			r.Version, r.IsolationLevel = version, int8(version%2)
			r.Topics = append(r.Topics, fetchOf("missing", 0).Topics[0], fetchOf("a/b", 0).Topics[0])
			got := c.fetch(r)
			wantFetched(t, got, "0:a 1:b 2:c 3:d", "", "code 1", "code 1", "code 1", "", "code 3", "code 3", "code 3")
			if p := got[0]; p.HighWatermark != 4 || p.LastStableOffset != 4 || version >= 5 && p.LogStartOffset != 1 || p.PreferredReadReplica != -1 {
				t.Errorf("version %d: partition 0 = %+v, want the ends 1 and 4 and no preferred replica", version, p)
			}
			if got[1].HighWatermark != 4 || got[2].HighWatermark != -1 || got[5].HighWatermark != 0 {
				t.Errorf("version %d: high watermarks = %d, %d and %d, want 4, -1 and 0", version, got[1].HighWatermark, got[2].HighWatermark, got[5].HighWatermark)
			}
		}
		if row := w.rowOfShard(st.Shard(5)); row.State != catalog.ShardCreated {
			t.Errorf("the unused partition is %s, want it to stay without replicas", row.State)
		}
	})
}

func TestFetchLimitsDropOnlyFromTheEndOfEachPartition(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st := w.createTopic("orders", 3)
		for i := range uint32(3) {
			w.Append(st.Shard(i), fetchPadded("a", 1000))
			w.Append(st.Shard(i), fetchPadded("b", 3000))
			w.Append(st.Shard(i), "c")
		}
		c := w.dial(w.Nodes[0])
		for _, test := range []struct {
			total, each int32
			offsets     []int64
			want        []string
		}{
			{1, 1 << 20, []int64{0, 0, 0}, []string{"0:a", "", ""}},
			{0, 0, []int64{3, 1, 0}, []string{"", "1:b", ""}},
			{1 << 20, 500, []int64{0, 0, 2}, []string{"0:a", "", "2:c"}},
			{1 << 20, 2000, []int64{0, 0, 0}, []string{"0:a", "0:a", "0:a"}},
			{6000, 1 << 20, []int64{0, 0, 0}, []string{"0:a 1:b 2:c", "0:a", ""}},
		} {
			r := fetchOf("orders", test.offsets...)
			r.MaxBytes = test.total
			for i := range r.Topics[0].Partitions {
				r.Topics[0].Partitions[i].PartitionMaxBytes = test.each
			}
			wantFetched(t, c.fetch(r), test.want...)
		}
	})
}

func TestFetchWaitsForRecordsOrForTheWholeTime(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st := w.createTopic("orders", 3)
		w.Append(st.Shard(0), "a")
		c := w.dial(w.Nodes[0])
		wantWaiting := func() {
			t.Helper()
			if time.Sleep(20 * time.Second); c.answered() {
				t.Fatalf("the fetch was answered with %+v, want it to wait", c.fetched())
			}
		}
		wantAnswer := func(want ...string) {
			t.Helper()
			w.Within(time.Second, "the fetch is answered", c.answered)
			wantFetched(t, c.fetched(), want...)
		}

		c.send(fetchWaiting(fetchOf("orders", 1, 0, 0)))
		wantWaiting()
		wantWaiting()
		time.Sleep(20 * time.Second)
		wantAnswer("", "", "")

		c.send(fetchWaiting(fetchOf("orders", 1, 0, 0)))
		wantWaiting()
		w.Append(st.Shard(2), "first") // The partition has no replica before this.
		wantAnswer("", "", "0:first")

		r := fetchWaiting(fetchOf("orders", 0, 0, 1))
		r.MinBytes = 1000
		c.send(r)
		w.Append(st.Shard(0), "b")
		wantWaiting()
		w.Append(st.Shard(2), fetchPadded("large", 1000))
		wantAnswer("0:a 1:b", "", "1:large")

		r = fetchWaiting(fetchOf("orders", 0))
		r.MinBytes, r.Topics[0].Partitions[0].PartitionMaxBytes = 1000, 100
		c.send(r)
		wantAnswer("0:a")

		c.send(fetchWaiting(fetchOf("orders", 2, 7)))
		wantAnswer("", "code 1")
	})
}

func TestAnEmptyFetchIsNotAnsweredEarly(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.Append(w.createTopic("orders", 2).Shard(0), "a")
		c, r := w.dial(w.Nodes[0]), fetchOf("orders", 1, 0)
		r.MaxWaitMillis = 500
		c.send(r)
		if time.Sleep(499 * time.Millisecond); c.answered() {
			t.Error("the fetch was answered before its wait had passed")
		}
		wantFetched(t, c.fetched(), "", "")
	})
}

func TestFetchTakesTheEndsFromTheCurrentLeader(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, "a")
		first := w.Leader(id)
		second := first.Others()[0]
		c := w.dial(first)
		wantFetched(t, w.dial(second).fetch(fetchOf("orders", 0)), "code 6")

		c.send(fetchWaiting(fetchOf("orders", 1)))
		w.Settle()
		w.Lead(second, id)
		w.Within(time.Second, "the fetch is answered", c.answered)
		wantFetched(t, c.fetched(), "code 6")
		w.Append(id, "b")
		if got := c.listOffset("orders", -1); got.ErrorCode != kafka.CodeNotLeaderOrFollower || got.Offset != -1 {
			t.Errorf("latest offset on the old leader = %+v, want NOT_LEADER_OR_FOLLOWER", got)
		}

		w.Lead(first, id)
		got := c.fetch(fetchOf("orders", 1))
		if wantFetched(t, got, "1:b"); got[0].HighWatermark != 2 {
			t.Errorf("high watermark = %d, want 2", got[0].HighWatermark)
		}
	})
}

func TestASlowBucketDelaysOnlyThePartitionsThatNeedIt(t *testing.T) {
	bubble(t, withInstantBucket(hibernating()), func(t *testing.T, w *world) {
		const cold = 20 // More than a connection reads at once.
		st := w.createTopic("orders", cold+1)
		var ids []meta.ShardID
		for i := range uint32(cold) {
			ids = append(ids, st.Shard(i))
			w.Append(st.Shard(i), "cold")
		}
		wantAsleep := w.awaitHibernation(ids...)
		hold := w.Nodes[0].Faults.Hold(fault.Fault{Op: fault.Get, Times: -1})
		defer hold.Release()
		c, offsets := w.dial(w.Nodes[0]), make([]int64, cold+1)
		for i := range int64(3) {
			w.Append(st.Shard(cold), "hot")
			offsets[cold] = i
			c.send(fetchWaiting(fetchOf("orders", offsets...)))
			w.Within(time.Second, "the fetch is answered", c.answered)
			wantFetched(t, c.fetched(), append(make([]string, cold), fmt.Sprintf("%d:hot", i))...)
		}

		// A partition whose read is given up gets a code on which clients try again.
		other := w.dial(w.Nodes[0])
		wantFetched(t, other.fetch(fetchOf("orders", 0)), "")
		wantFetched(t, other.fetch(fetchWaiting(fetchOf("orders", 0))), "code 6")

		hold.Release()
		w.Advance(time.Minute)
		offsets[cold] = 3
		wantFetched(t, c.fetch(fetchOf("orders", offsets...)), append(slices.Repeat([]string{"0:cold"}, cold), "")...)
		wantAsleep()
	})
}

func TestFetchReadsTheBucketAndThenTheLogWithoutAHole(t *testing.T) {
	for _, s := range []settings{hibernating(), inSegments(hibernating())} {
		bubble(t, s, func(t *testing.T, w *world) {
			id := w.createTopic("orders", 1).Shard(0)
			for i := range 6 {
				w.Append(id, fetchPadded(fmt.Sprint(i), 1000))
				if _, err := w.Nodes[0].Broker.Fence(t.Context(), id, "", false); err != nil { // This entry is no record.
					t.Fatal(err)
				}
			}
			w.trimShard(id, 1)
			wantAsleep := w.awaitHibernation(id)
			c := w.dial(w.Nodes[0])
			from := func(offset int64) []fetchAnswer {
				r := fetchOf("orders", offset)
				r.MaxBytes = 2500
				return c.fetch(r)
			}
			wantFetched(t, from(0), "code 1")
			wantFetched(t, from(1), "1:1 2:2")
			wantFetched(t, from(3), "3:3 4:4")
			wantFetched(t, from(5), "5:5")
			wantFetched(t, from(6), "")
			wantFetched(t, from(7), "code 1")
			wantAsleep()

			c.send(fetchWaiting(fetchOf("orders", 6)))
			w.Settle()
			w.Append(id, "6")
			wantFetched(t, c.fetched(), "6:6")
			wantFetched(t, from(2), "2:2 3:3")
			wantFetched(t, from(5), "5:5 6:6")
		})
	}
}

// The records move from the log to the bucket, and the partitions hibernate and wake, while a
// consumer with changing limits follows them and sometimes seeks back.
func TestFetchFollowsPartitionsWhereverTheirRecordsMove(t *testing.T) {
	s := settings{flags: []string{"--hibernate-after=5s"}}
	s.store = func(o *tiering.Options) { o.BlockSize, o.CacheBytes = 1000, -1 }
	t.Run("packs", func(t *testing.T) { followMovingRecords(t, s) })
	t.Run("segments", func(t *testing.T) { followMovingRecords(t, inSegments(s)) })
}

func followMovingRecords(t *testing.T, s settings) {
	bubble(t, s, func(t *testing.T, w *world) {
		const partitions = 4
		records := int64(60)
		if testing.Short() {
			records = 20
		}
		st := w.createTopic("orders", partitions)
		w.Nodes[0].Faults.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 300 * time.Millisecond})
		var producers sync.WaitGroup
		defer producers.Wait()
		for p := range uint32(partitions) {
			producers.Go(func() {
				random := rand.New(rand.NewPCG(uint64(p), 1))
				for i := range int32(records) {
					data := produceAs(1, 0, i, fetchPadded(fmt.Sprint(p, "-", i), random.IntN(600)))
					if err := w.appendBatch(st.Shard(p), recordapi.AckQuorum, data); err != nil {
						t.Errorf("appending record %d to partition %d: %v", i, p, err)
						return
					}
					time.Sleep([]time.Duration{0, 0, 0, 0, 0, 50 * time.Millisecond, time.Second, 14 * time.Second}[random.IntN(8)])
				}
			})
		}
		c, random, offsets := w.dial(w.Nodes[0]), rand.New(rand.NewPCG(7, 7)), make([]int64, partitions)
		var codec batch.Codec
		for round := 0; slices.Min(offsets) < records; round++ {
			if round == 5000 {
				t.Fatalf("the consumer is stuck at the offsets %v", offsets)
			}
			if p := random.IntN(20 * partitions); p < partitions {
				offsets[p] = max(0, offsets[p]-random.Int64N(20))
			}
			r := fetchOf("orders", offsets...)
			r.MaxWaitMillis, r.MinBytes, r.MaxBytes = random.Int32N(3000), random.Int32N(1000), random.Int32N(4000)
			for p, got := range c.fetch(r) {
				if got.ErrorCode != 0 && got.ErrorCode != kafka.CodeNotLeaderOrFollower {
					t.Fatalf("partition %d at offset %d has code %d, want none or a retriable one", p, offsets[p], got.ErrorCode)
				}
				for _, data := range fetchedBatches(got) {
					for record, err := range codec.Records(data) {
						value := strings.TrimRight(string(record.Value), ".")
						if err != nil || record.Offset != offsets[p] || value != fmt.Sprint(p, "-", offsets[p]) || got.HighWatermark <= record.Offset {
							t.Fatalf("partition %d has %q at offset %d below %d (%v), want the record of offset %d", p, value, record.Offset, got.HighWatermark, err, offsets[p])
						}
						offsets[p]++
					}
				}
			}
		}
	})
}

func TestFetchNeverReturnsRecordsOfADeletedTopic(t *testing.T) {
	for _, asleep := range []bool{false, true} {
		bubble(t, hibernating(), func(t *testing.T, w *world) {
			id := w.createTopic("orders", 1).Shard(0)
			if w.Append(id, "old"); asleep {
				w.awaitHibernation(id)
			}
			c, waiting := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
			wantFetched(t, c.fetch(fetchOf("orders", 0)), "0:old")
			waiting.send(fetchWaiting(fetchOf("orders", 1)))
			w.Settle()
			w.Delete(id)
			wantFetched(t, waiting.fetched(), "code 3")

			id = w.createTopic("orders", 1).Shard(0)
			wantFetched(t, c.fetch(fetchOf("orders", 0)), "")
			w.Append(id, "new")
			wantFetched(t, c.fetch(fetchOf("orders", 0)), "0:new")
		})
	}
}

func TestFetchReachesTheEndOfACompactedPartition(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createWith("default/state", catalog.StreamConfig{Compact: true, CompactionLag: time.Second, DeleteRetention: time.Second})
		set := func(key, value string, created int64) batch.Record {
			return batch.Record{Key: []byte(key), Value: []byte(value), Time: created}
		}
		w.storeRecords(id, recordapi.AckArchive, set("x", "1", 90), set("a", "kept", 20), set("y", "1", 30), set("b", "kept", 10), set("x", "2", 40))
		w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("x"), Time: 50}, batch.Record{Key: []byte("y"), Time: 60})
		c := w.dial(w.Nodes[0])
		c.wantListed("state", -3, 0, 90)
		c.close()
		w.Within(2*time.Hour, "compaction removes the end of the partition", func() bool {
			return w.Nodes[0].Broker.Reads().TrailingGap(t.Context(), id).First == 4
		})

		c = w.dial(w.Nodes[0])
		wantFetched(t, c.fetch(fetchOf("state", 0)), "1:kept 3:kept")
		got := c.fetch(fetchOf("state", 4))[0]
		var empty kmsg.RecordBatch
		if err := empty.ReadFrom(got.RecordBatches); err != nil {
			t.Fatalf("records after the last surviving one = %+v: %v", got, err)
		}
		sum := crc32.Checksum(got.RecordBatches[21:], crc32.MakeTable(crc32.Castagnoli))
		if empty.FirstOffset+int64(empty.LastOffsetDelta) != 6 || empty.FirstOffset != 3 || empty.NumRecords != 1 || uint32(empty.CRC) != sum || got.HighWatermark != 7 {
			t.Errorf("batch = %+v below %d, want a valid one that ends with offset 6, and has a record only below the requested offset", empty, got.HighWatermark)
		}
		c.wantListed("state", -3, 1, 20)
		c.wantListed("state", 21, -1, -1)
		w.storeRecords(id, recordapi.AckQuorum, set("c", "next", 70))
		wantFetched(t, c.fetch(fetchOf("state", 4)), "7:next")
	})
}

func TestReadingNeedsTheRightToEachTopic(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		w.Append(w.createTopic("open", 1).Shard(0), "a")
		w.Append(w.createTopic("secret", 1).Shard(0), "b")
		c := w.dial(w.Nodes[0])
		c.login(w.token("read:default/open"))
		r := fetchOf("secret", 0)
		r.Topics = append(r.Topics, fetchOf("open", 0).Topics[0], fetchOf("missing", 0).Topics[0])
		wantFetched(t, c.fetch(r), "code 29", "0:a", "code 29")
		if list, end := c.listOffset("secret", -1), c.epochEnd("secret", 0); list.ErrorCode != 29 || end.ErrorCode != 29 {
			t.Errorf("look-ups = %+v and %+v, want TOPIC_AUTHORIZATION_FAILED", list, end)
		}
	})
}

func TestFetchKeepsToTheQuotaOfBytesOut(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, fetchPadded("a", 50_000))
		r := adminapi.SetQuotaRequest{Namespace: "default"}
		r.Limits[quota.BytesOut] = new(uint64(10_000))
		if _, err := w.Nodes[0].API.Quotas.Set(t.Context(), w.root, r); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		first := do[*kmsg.FetchResponse](w.dial(w.Nodes[0]), fetchOf("orders", 0))
		wantFetched(t, first.Topics[0].Partitions, "0:a")
		second := do[*kmsg.FetchResponse](w.dial(w.Nodes[0]), fetchOf("orders", 0))
		wantFetched(t, second.Topics[0].Partitions, "")
		if first.ThrottleMillis == 0 || second.ThrottleMillis == 0 {
			t.Errorf("throttle times = %d and %d ms, want both to be set", first.ThrottleMillis, second.ThrottleMillis)
		}
	})
}

func TestAFetchTakesOnlyTheMemoryThatItIsGiven(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, fetchPadded("a", 1000))
		w.Append(id, fetchPadded("b", 1000))
		f := w.Nodes[0].API.NewFetcher(recordapi.FetcherOptions{})
		defer f.Close()
		for memory, want := range map[int]string{500: "", 1500: "0:a", 2500: "0:a 1:b"} {
			got := f.Fetch(t.Context(), w.root, recordapi.FetchRequest{
				Namespace: "default", MinBytes: 1, MaxBytes: 1 << 20, Reserve: func(n int) bool { return n <= memory },
				Shards: []recordapi.FetchShard{{Stream: "orders", MaxBytes: 1 << 20, Believed: meta.NoLeaderEpoch}},
			}).Shards[0]
			if got.Err != nil {
				t.Fatal(got.Err)
			}
			wantFetched(t, []fetchAnswer{{RecordBatches: append([]byte{}, got.Batches...)}}, want)
		}
	})
}

func TestAPausedConsumerDoesNotKeepTrimmedSegments(t *testing.T) {
	bubble(t, inSegments(hibernating()), func(t *testing.T, w *world) {
		n, id := w.Nodes[0], w.createTopic("orders", 1).Shard(0)
		w.Append(id, "a")
		w.Append(id, "b")
		w.awaitHibernation(id)
		f := n.API.NewFetcher(recordapi.FetcherOptions{})
		defer f.Close()
		got := f.Fetch(t.Context(), w.root, recordapi.FetchRequest{
			Namespace: "default", Shards: []recordapi.FetchShard{{Stream: "orders", Believed: meta.NoLeaderEpoch}},
		}).Shards[0]
		wantFetched(t, []fetchAnswer{{RecordBatches: got.Batches}}, "0:a")

		hasSegment := func() bool {
			return slices.ContainsFunc(w.Keys(""), func(key string) bool {
				_, err := tiering.ParseSegmentKey(key)
				return err == nil
			})
		}
		if !hasSegment() {
			t.Fatal("the bucket has no segment, want one before the trim")
		}
		w.trimShard(id, 2)
		w.Within(30*time.Minute, "the trimmed segment is deleted", func() bool { return !hasSegment() })
	})
}

func TestACompactedTopicKeepsItsLastRecordUntilAnotherFollows(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 1, "cleanup.policy=compact", "min.compaction.lag.ms=1000", "delete.retention.ms=1000"))
		id := w.Shard("default/t", 0)
		w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("x")}, batch.Record{Key: []byte("y")})
		w.Advance(5 * time.Minute)
		wantFetched(t, c.fetch(fetchOf("t", 0)), "1:")
		w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("z"), Value: []byte("next")})
		w.Advance(5 * time.Minute)
		wantFetched(t, c.fetch(fetchOf("t", 0)), "2:next")
	})
}
