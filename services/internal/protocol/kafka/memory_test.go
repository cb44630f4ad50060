package kafka_test

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func withMemory(s settings, limit int64) settings {
	s.kafka = func(o *kafka.Options) { o.MemoryLimit = limit }
	s.socketBuffer = 4 << 10 // A response stays in the broker's memory until the client reads it.
	return s
}

// sendOnly sends a request on a new connection, and leaves the reading to the caller.
func (w *world) sendOnly(r kmsg.Request) net.Conn {
	w.t.Helper()
	conn := w.Nodes[0].DialKafka()
	w.t.Cleanup(func() { _ = conn.Close() })
	if _, err := conn.Write(encodeRequest(r)); err != nil {
		w.t.Fatal(err)
	}
	return conn
}

// fetchSoon repeats a fetch of one partition until it has records. They must come long before the
// server gives up on a stalled client.
func (c *client) fetchSoon(r *kmsg.FetchRequest) []fetchAnswer {
	c.t.Helper()
	for deadline := time.Now().Add(10 * time.Second); ; {
		got := c.fetch(fetchWaiting(r))
		if time.Now().After(deadline) {
			c.t.Fatal("the fetch is starved of memory")
		}
		if len(got[0].RecordBatches) > 0 {
			return got
		}
	}
}

func TestAStalledConsumerDoesNotStarveOthers(t *testing.T) {
	bubble(t, withMemory(settings{}, 1<<20), func(t *testing.T, w *world) {
		w.Append(w.createTopic("orders", 1).Shard(0), fetchPadded("a", 400<<10))
		w.sendOnly(fetchOf("orders", 0))
		time.Sleep(200 * time.Millisecond)
		wantFetched(t, w.dial(w.Nodes[0]).fetchSoon(fetchOf("orders", 0)), "0:a")
		if got := w.closedFor("slow"); got != 1 {
			t.Errorf("%d slow connections were closed, want 1", got)
		}
		w.wantNoMemoryHeld()
	})
}

func TestAFetchDoesNotCutOffAConsumerThatKeepsReading(t *testing.T) {
	bubble(t, withMemory(settings{}, 1<<20), func(t *testing.T, w *world) {
		w.Append(w.createTopic("orders", 1).Shard(0), fetchPadded("a", 400<<10))
		slow := w.sendOnly(fetchOf("orders", 0))
		var size int32
		if err := binary.Read(slow, binary.BigEndian, &size); err != nil {
			t.Fatal(err)
		}
		var reading sync.WaitGroup
		defer reading.Wait()
		reading.Go(func() {
			for left := int64(size); left > 0; left -= 32 << 10 {
				time.Sleep(150 * time.Millisecond)
				if _, err := io.CopyN(io.Discard, slow, min(left, 32<<10)); err != nil {
					t.Errorf("the response ended %d bytes early: %v", left, err)
					return
				}
			}
		})
		wantFetched(t, w.dial(w.Nodes[0]).fetchSoon(fetchOf("orders", 0)), "0:a")
	})
}

func TestReadAheadIsChargedAndGivesWay(t *testing.T) {
	const partitions, limit = 8, 5 << 20
	bubble(t, withMemory(withInstantBucket(hibernating()), limit), func(t *testing.T, w *world) {
		st := w.createTopic("orders", partitions)
		var ids []meta.ShardID
		for i := range uint32(partitions) {
			ids = append(ids, st.Shard(i))
			w.Append(st.Shard(i), fetchPadded("a", 1000))
		}
		w.awaitHibernation(ids...)

		// The consumer takes one batch and pauses.
		r := fetchOf("orders", make([]int64, partitions)...)
		r.MaxBytes = 1
		paused := w.dial(w.Nodes[0])
		paused.fetch(r)
		w.Settle()
		if held := w.Nodes[0].Kafka.Memory(); held != 1<<20 {
			t.Errorf("%d bytes are charged, want 1 MiB for the one page that is left of the two that fit", held)
		}
		large := metadataOf()
		large.UnknownTags.Set(99, make([]byte, 2<<20))
		for key := range uint32(4500) {
			large.UnknownTags.Set(100+key, nil)
		}
		do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), large)
		w.wantNoMemoryHeld()

		// One fetch reads more pages than fit at a time.
		wantFetched(t, paused.fetch(fetchOf("orders", make([]int64, partitions)...)), "0:a", "0:a", "0:a", "0:a", "0:a", "0:a", "0:a", "0:a")
		paused.fetch(r)
		paused.close()
		w.wantNoMemoryHeld()
	})
}

func TestReadAheadDoesNotBlockItsOwnDelivery(t *testing.T) {
	bubble(t, withMemory(hibernating(), 3<<20), func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, fetchPadded("a", 900<<10))
		w.awaitHibernation(id)
		wantFetched(t, w.dial(w.Nodes[0]).fetchSoon(fetchOf("orders", 0)), "0:a")
		w.wantNoMemoryHeld()
	})
}

func TestAWaitingJoinIsChargedForItsCopyAndGivesWay(t *testing.T) {
	bubble(t, withMemory(settings{}, 1<<20), func(t *testing.T, w *world) {
		const payload = 60 << 10
		w.createTopic("orders", 1)
		formGroup("orders", w.groupClient("g", ""))
		m := w.groupClient("g", "")
		r := m.joinRequest(9, "orders")
		r.Protocols[0].Metadata = append(r.Protocols[0].Metadata, make([]byte, payload)...)
		m.beginJoin(r)
		if held := w.Nodes[0].Kafka.Memory(); m.answered() || held < 2*payload {
			t.Fatalf("%d bytes are charged, want a waiting request that holds at least %d", held, 2*payload)
		}
		large := metadataOf()
		large.UnknownTags.Set(99, make([]byte, 400<<10))
		do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), large)
		m.wantCode("JoinGroup", receive[*kmsg.JoinGroupResponse](m.client).ErrorCode, kafka.CodeCoordinatorNotAvailable)
		w.wantNoMemoryHeld()
	})
}

// A client that processes records between two polls does not read its next response meanwhile.
func TestFurtherReadAheadCutsOffNoClient(t *testing.T) {
	bubble(t, withMemory(withInstantBucket(hibernating()), 9<<19), func(t *testing.T, w *world) {
		st := w.createTopic("old", 2)
		w.Append(st.Shard(0), "a")
		w.Append(st.Shard(1), "b")
		w.awaitHibernation(st.Shard(0), st.Shard(1))
		w.Append(w.createTopic("orders", 1).Shard(0), fetchPadded("a", 400<<10))
		w.sendOnly(fetchWaiting(fetchOf("orders", 0)))
		w.Settle()
		wantFetched(t, w.dial(w.Nodes[0]).fetch(fetchOf("old", 0, 0)), "0:a", "0:b")
		if got := w.closedFor("slow"); got != 0 {
			t.Errorf("%d slow connections were closed with half of the memory free, want 0", got)
		}
	})
}
