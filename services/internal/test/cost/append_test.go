//go:build cost

package cost_test

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// batchRecords is so large that work for each record stands out from the work for the request.
const batchRecords = 500

func appendOperations() []operation {
	const record, wholeBatch = "record", "batch of 500 records"
	return []operation{
		{"append-sdk-record", record, 500, appending(1, throughProducer)},
		{"append-sdk-batch", wholeBatch, 50, appending(batchRecords, throughProducer)},
		{"append-connect-record", record, 500, appending(1, throughConnect)},
		{"append-connect-batch", wholeBatch, 50, appending(batchRecords, throughConnect)},
		{"append-kafka-record", record, 500, appending(1, throughKafka)},
		{"append-kafka-batch", wholeBatch, 50, appending(batchRecords, throughKafka)},
		{"append-http-record", record, 500, appending(1, throughHTTP)},
		{"append-http-batch", wholeBatch, 50, appendJSONArray},
		{"append-forwarded", "record sent to a follower over HTTP", 500, appendForwarded},
		{"append-concurrent", "record from one of 40 Kafka producers", 2000, appendConcurrently},
		{"append-growing-log", "batch of 512 KiB", 200, growLog},
	}
}

// A protocol returns a function that appends a number of records through a broker, and waits for the answer.
type protocol func(w *world, n *nodetest.Node, records int) (send func())

func appending(records int, through protocol) func(*world) {
	return func(w *world) {
		id := w.createStream()
		w.repeat(through(w, w.Leader(id), records))
		w.wantRecords((w.units + warmUp) * records)
	}
}

func throughProducer(w *world, _ *nodetest.Node, records int) func() {
	producer := w.client.Producer(stream)
	record := sdk.Record{Value: []byte(value)}
	done := func(_ sdk.Position, err error) {
		if err != nil {
			w.T.Errorf("appending a record: %v", err)
		}
	}
	return func() {
		for range records {
			w.Must(producer.AppendAsync(w.ctx, record, done))
		}
		w.Must(producer.Flush(w.ctx))
	}
}

func throughConnect(w *world, _ *nodetest.Node, records int) func() {
	list := slices.Repeat([]sdk.Record{{Value: []byte(value)}}, records)
	return func() {
		_, err := w.client.Append(w.ctx, stream, list)
		w.Must(err)
	}
}

func throughKafka(w *world, n *nodetest.Node, records int) func() {
	conn, data := n.DialKafka(), w.encode(value, records)
	return func() { w.Must(produce(conn, data)) }
}

func throughHTTP(w *world, n *nodetest.Node, records int) func() {
	header := http.Header{"Content-Type": {"application/json"}}
	body := []byte("[" + strings.Join(slices.Repeat([]string{value}, records), ",") + "]")
	return func() {
		response, answer, err := n.Client.Do(w.ctx, http.MethodPost, "/v1/stream/"+topic, header, body)
		w.Must(err)
		if response.StatusCode != http.StatusNoContent {
			w.T.Fatalf("status of POST = %d (%s), want 204", response.StatusCode, answer)
		}
	}
}

// encode returns a batch in which each record has the same value.
func (w *world) encode(value string, records int) []byte {
	record := batch.Record{Value: []byte(value), Time: time.Now().UnixMilli()}
	return nodetest.Encode(w.T, batch.None, slices.Repeat([]batch.Record{record}, records)...)
}

// appendJSONArray needs a stream of the type JSON, in which each element of an array becomes a record.
func appendJSONArray(w *world) {
	id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: stream, Shards: 1, ContentType: "application/json"})[0]
	w.Append(id, value)
	w.Lead(w.Nodes[0], id)
	w.repeat(throughHTTP(w, w.Nodes[0], batchRecords))
	w.wantRecords((w.units + warmUp) * batchRecords)
}

func appendForwarded(w *world) {
	follower := w.Leader(w.createStream()).Others()[0]
	w.repeat(throughHTTP(w, follower, 1))
	w.wantRecords(w.units + warmUp)
}

// appendConcurrently sends 5,000 single records a second, so several arrive during each sync.
func appendConcurrently(w *world) {
	const producers, gap = 40, 200 * time.Microsecond
	leader, data := w.Leader(w.createStream()), w.encode(value, 1)
	conns := make([]*nodetest.KafkaConn, producers)
	for i := range conns {
		conns[i] = leader.DialKafka()
		w.Must(produce(conns[i], data))
	}
	w.quiesce()
	w.measure(func() {
		began := time.Now()
		w.together(producers, func(i int) error {
			for record := i; record < w.units; record += producers {
				time.Sleep(time.Until(began.Add(time.Duration(record) * gap)))
				if err := produce(conns[i], data); err != nil {
					return err
				}
			}
			return nil
		})
	})
	w.wantRecords(producers + w.units)
}

// growLog appends more than a log file holds, and waits for the files that the log prepares and the segment that it uploads.
func growLog(w *world) {
	const records = 32
	leader := w.Leader(w.createStream())
	w.quiesce()
	conn, data := leader.DialKafka(), w.encode(strings.Repeat("v", 16<<10), records)
	w.measure(func() {
		for range w.units {
			w.Must(produce(conn, data))
		}
		w.Settle()
	})
	w.wantRecords(w.units * records)
}
