package storage_test

import (
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// replayClient reads a shard from its start, and returns the number of records.
type replayClient func(t *testing.T, c *nodetest.Cluster, id meta.ShardID, records, recordSize int) int

func replayOperations() (all []bucketOperation) {
	for _, client := range []struct {
		name string
		read replayClient
	}{{"Go", replayWithSDK}, {"Read", replayWithCalls}, {"HTTP", replayWithHTTP}, {"Kafka", replayWithKafka}, {"queue", replayWithQueue}} {
		replay := func(recordSize int, uploadEach bool) func(*testing.T, *nodetest.Cluster, int) func() {
			return func(t *testing.T, c *nodetest.Cluster, size int) func() {
				id := fillForReplay(c, size, recordSize, uploadEach)
				restartForReplay(t, c)
				return func() {
					if n := client.read(t, c, id, size, recordSize); n != size {
						t.Errorf("read %d records, want %d", n, size)
					}
				}
			}
		}
		all = append(all,
			bucketOperation{name: "replay of blocks with " + client.name, size: 5, prepare: replay(900<<10, false)},
			bucketOperation{name: "replay of packs with " + client.name, prepare: replay(32<<10, true)})
	}
	return append(all, bucketOperation{name: "scattered retries of a queue", size: 4, prepare: scatteredRetries})
}

func fillForReplay(c *nodetest.Cluster, records, recordSize int, uploadEach bool) meta.ShardID {
	c.PauseJob(job.Compactor) // It would gather the slices in one pack.
	id, value := c.Create("default/replay", 1)[0], make([]byte, recordSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for i := range records {
		if uploadEach || i == records-1 {
			c.Archive(id, string(value))
		} else {
			c.Append(id, string(value))
		}
	}
	return id
}

// restartForReplay empties the cache, and makes the log forget the archived records.
func restartForReplay(t *testing.T, c *nodetest.Cluster) {
	c.Settle()
	if err := c.Nodes[0].Stop(); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Start()
	c.Settle()
}

func replayWithSDK(t *testing.T, c *nodetest.Cluster, id meta.ShardID, _, _ int) (n int) {
	for _, err := range c.SDK(sdk.Options{}).Read(t.Context(), id.Stream.String(), sdk.FromStart()) {
		if n++; err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func replayWithCalls(_ *testing.T, c *nodetest.Cluster, id meta.ShardID, _, _ int) int {
	return len(c.Read(id, 0))
}

func replayWithHTTP(t *testing.T, c *nodetest.Cluster, id meta.ShardID, records, recordSize int) (n int) {
	for offset := "-1"; n < records; {
		response, body, err := c.Any().Client.Do(t.Context(), http.MethodGet, "/v1/stream/"+id.Stream.String()+"?offset="+offset, nil, nil)
		if err != nil || len(body) < recordSize {
			t.Fatalf("page at %s = %q, %v; want records", offset, body, err)
		}
		n, offset = n+len(body)/recordSize, response.Header.Get("Stream-Next-Offset")
	}
	return n
}

func replayWithKafka(t *testing.T, c *nodetest.Cluster, id meta.ShardID, records, recordSize int) (n int) {
	for conn := c.Any().DialKafka(); n < records; {
		request, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset, partition.PartitionMaxBytes = int64(n), 1<<20
		request.Version, request.MinBytes, request.MaxWaitMillis = 11, 1, 500
		request.Topics = []kmsg.FetchRequestTopic{{Topic: id.Stream.Name, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		response, err := conn.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		got := response.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != 0 {
			t.Fatalf("fetch at offset %d: error code %d", n, got.ErrorCode)
		}
		n += len(got.RecordBatches) / recordSize
	}
	return n
}

func replayWithQueue(t *testing.T, c *nodetest.Cluster, id meta.ShardID, records, _ int) int {
	return len(receiveForReplay(t, c.SDK(sdk.Options{}).Queue(id.Stream.String(), "workers"), records))
}

func receiveForReplay(t *testing.T, q *sdk.Queue, n int) (jobs []*sdk.Job) {
	for len(jobs) < n {
		more, err := q.Receive(t.Context(), 100, 10*time.Second)
		if err != nil || len(more) == 0 {
			t.Fatalf("received %d jobs and then the error %v, want %d", len(jobs), err, n)
		}
		jobs = append(jobs, more...)
	}
	return jobs
}

// scatteredRetries has a queue retry one record of each block.
func scatteredRetries(t *testing.T, c *nodetest.Cluster, size int) func() {
	id := fillForReplay(c, 4*size, 250<<10, false)
	q := c.SDK(sdk.Options{}).Queue(id.Stream.String(), "workers")
	for i, j := range receiveForReplay(t, q, 4*size) {
		var err error
		if i%4 == 0 {
			err = j.Nack(t.Context(), time.Minute, "")
		} else {
			err = j.Ack(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	restartForReplay(t, c)
	if early, err := q.Receive(t.Context(), 1, 0); len(early) > 0 || err != nil {
		t.Fatalf("received %d jobs before they were due, %v; want none", len(early), err)
	}
	c.Advance(time.Minute)
	return func() { receiveForReplay(t, q, size) }
}
