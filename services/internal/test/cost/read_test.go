//go:build cost

package cost_test

import (
	"fmt"
	"net/http"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// tailReaders is so large that the reads cost more than the append that they wait for.
const tailReaders = 10

// replayRecords is the length of a replay. Each record is a batch of its own.
const replayRecords = 5000

// The records of these streams are appended in turn, so that no two of one stream are adjacent in the log.
const scatteredStreams, scatteredRecords = 8, 256

func readOperations() []operation {
	const tail, replay = "record appended and sent to 10 readers", "replay of 5,000 single records"
	const scattered = "first HTTP read of 256 single records"
	return []operation{
		{"tail-sdk", tail, 200, tailing(sdkReader)},
		{"tail-kafka", tail, 200, tailing(kafkaReader)},
		{"read-scattered", scattered, scatteredStreams, readingScattered((*world).Leader)},
		{"read-scattered-follow", scattered + " on a follower", scatteredStreams, readingScattered((*world).follower)},
		{"replay-sdk-log", replay, 5, replayingLog(sdkReader)},
		{"replay-kafka-log", replay, 5, replayingLog(kafkaReader)},
		{"replay-sdk-bucket", replay, 1, replayingBucket(sdkReader)},
		{"replay-kafka-bucket", replay, 1, replayingBucket(kafkaReader)},
	}
}

// A reader connects to a shard's leader. It returns a function that reads the first records of
// the stream, and waits for those that do not exist yet.
type reader func(w *world, id meta.ShardID, follow bool) (read func(records int) error)

func sdkReader(w *world, _ meta.ShardID, follow bool) func(int) error {
	client := w.SDK(sdk.Options{})
	_, err := client.GetStream(w.ctx, stream)
	w.Must(err)
	options := []sdk.ReadOption{sdk.FromStart()}
	if follow {
		options = append(options, sdk.Follow())
	}
	return func(records int) error {
		got := 0
		for _, err := range client.Read(w.ctx, stream, options...) {
			if err != nil {
				return err
			}
			got++
			if got == records {
				return nil
			}
		}
		return fmt.Errorf("records read = %d, want %d", got, records)
	}
}

func kafkaReader(w *world, id meta.ShardID, _ bool) func(int) error {
	conn := w.Leader(id).DialKafka()
	return func(records int) error { return fetch(conn, 0, int64(records)) }
}

func tailing(connect reader) func(*world) {
	return func(w *world) {
		id := w.createStream()
		results := make(chan error, tailReaders)
		for range tailReaders {
			read := connect(w, id, true)
			go func() { results <- read(1 + warmUp + w.units) }() // The stream has one record already.
		}
		w.repeat(throughKafka(w, w.Leader(id), 1))
		for range tailReaders {
			w.Must(<-results)
		}
	}
}

func (w *world) follower(id meta.ShardID) *nodetest.Node { return w.Leader(id).Others()[0] }

func readingScattered(through func(*world, meta.ShardID) *nodetest.Node) func(*world) {
	return func(w *world) {
		ids := w.smallStreams(scatteredStreams)
		for range scatteredRecords - 1 {
			for _, id := range ids {
				w.Append(id, value)
			}
		}
		get := func(n *nodetest.Node, id meta.ShardID, offset string) []byte {
			_, body, err := n.Client.Do(w.ctx, http.MethodGet, "/v1/stream/"+id.Stream.Name+"?offset="+offset, nil, nil)
			w.Must(err)
			return body
		}
		w.quiesce()
		nodes := make([]*nodetest.Node, len(ids))
		for i, id := range ids {
			nodes[i] = through(w, id)
			get(nodes[i], id, "now") // This opens the connection, and reads no record.
		}
		w.measure(func() {
			for i, id := range ids {
				if got, want := len(get(nodes[i], id, "-1")), scatteredRecords*len(value); got != want {
					w.T.Fatalf("bytes read = %d, want %d", got, want)
				}
			}
		})
	}
}

func replayingLog(connect reader) func(*world) {
	return func(w *world) {
		read := connect(w, w.fillForReplay(), false)
		w.repeat(func() { w.Must(read(replayRecords)) })
	}
}

func replayingBucket(connect reader) func(*world) {
	return func(w *world) {
		id := w.fillForReplay()
		w.archive(id)
		w.loseBrokers() // No log and no cache has the records then.
		w.restore()
		w.start()
		w.appendTo(stream) // The shard gets a leader.
		read := connect(w, id, false)
		w.measureOnce(func() { w.Must(read(replayRecords)) })
	}
}

func (w *world) fillForReplay() meta.ShardID {
	const producers = 50
	id, data := w.createStream(), w.encode(value, 1)
	conns := make([]*nodetest.KafkaConn, producers)
	for i := range conns {
		conns[i] = w.Leader(id).DialKafka()
	}
	w.together(producers, func(i int) error {
		for range replayRecords / producers {
			if err := produce(conns[i], data); err != nil {
				return err
			}
		}
		return nil
	})
	return id
}
