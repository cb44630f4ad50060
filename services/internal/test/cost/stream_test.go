//go:build cost

package cost_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
)

func streamOperations() []operation {
	return []operation{
		{"create", "stream", 8, create}, // A broker waits for the journal in the first ten creations.
		{"create-many", "stream", 200, create},
		{"first-append", "new stream", 100, firstAppend},
		{"create-append-http", "stream with its first record", 90, createAndAppend},
		{"purge", "stream with a segment", 10, purging((*world).segmentStreams)},
		{"purge-packed", "stream in a pack", 100, purging((*world).smallStreams)},
		{"archive-segment", "segment of 8 MiB", 4, archiveSegments},
		{"archive-ack", "append that waits for the bucket", 30, archiveAcknowledged},
		{"archive-packs", "upload of 200 small streams", 1, archivePacks},
		{"wake", "append to a hibernating stream", 50, wake},
		{"idle", "minute with 100 open streams", 10, idle},
	}
}

func create(w *world) {
	w.createStream()
	created := 0
	w.repeat(func() {
		_, err := w.client.CreateStream(w.ctx, smallName(created))
		w.Must(err)
		created++
	})
}

// firstAppend includes the choice of the shard's replicas and of its leader.
func firstAppend(w *world) {
	var ids []meta.ShardID
	for i := range w.units + warmUp {
		ids = append(ids, w.Create(smallName(i), 1)...)
	}
	w.repeat(func() {
		w.appendTo(ids[0].Stream.String())
		ids = ids[1:]
	})
}

// createAndAppend sends PUT and POST through each broker in turn, as a load balancer does. The brokers
// hold a few hundred streams already.
func createAndAppend(w *world) {
	w.smallStreams(300)
	header := http.Header{"Content-Type": {"application/octet-stream"}}
	created := 0
	send := func(method string, body []byte, want int) {
		path := fmt.Sprintf("/v1/stream/new-%04d", created)
		response, answer, err := w.Nodes[created%len(w.Nodes)].Client.Do(w.ctx, method, path, header, body)
		w.Must(err)
		if response.StatusCode != want {
			w.T.Fatalf("status of %s = %d (%s), want %d", method, response.StatusCode, answer, want)
		}
	}
	next := func() {
		send(http.MethodPut, nil, http.StatusCreated)
		send(http.MethodPost, []byte(value), http.StatusNoContent)
		created++
	}
	w.quiesce()
	for range 11 * len(w.Nodes) { // A broker waits for the journal in the first ten creations.
		next()
	}
	w.measure(func() {
		for range w.units {
			next()
		}
	})
}

// fillSegment appends so much to a shard that it is archived as a segment, and not in a pack.
func (w *world) fillSegment(id meta.ShardID) {
	const recordBytes = 512 << 10
	records := []sdk.Record{{Value: []byte(strings.Repeat("v", recordBytes))}}
	for range node.DefaultConfig().SharedBelow / recordBytes {
		_, err := w.client.Append(w.ctx, id.Stream.String(), records)
		w.Must(err)
	}
}

// segmentStreams creates streams that have enough records for a segment each.
func (w *world) segmentStreams(n int) []meta.ShardID {
	ids := w.smallStreams(n)
	for _, id := range ids {
		w.fillSegment(id)
	}
	return ids
}

// purging includes the erasure of the records from the logs.
func purging(create func(w *world, n int) []meta.ShardID) func(*world) {
	const erasureBegins = 40 * time.Second // At the latest, after a delete.
	return func(w *world) {
		ids := create(w, w.units)
		w.archive(ids...)
		w.quiesce()
		w.measure(func() {
			for _, id := range ids {
				_, err := w.client.PurgeStream(w.ctx, id.Stream.String(), uint64(id.Incarnation))
				w.Must(err)
			}
			w.Advance(erasureBegins)
		})
		open, err := catalogtest.OpenPurges(w.ctx, w.Any().Catalog)
		w.Must(err)
		if len(open) > 0 {
			w.T.Errorf("open purges after the measurement = %d, want 0", len(open))
		}
		if left := w.Keys("streams/"); len(left) > 0 {
			w.T.Errorf("segments after the purges = %q, want none", left)
		}
	}
}

func archiveSegments(w *world) {
	ids := w.segmentStreams(w.units)
	w.quiesce()
	w.measure(func() {
		w.archive(ids...)
		w.Settle()
	})
	if got := len(w.Keys("streams/")); got != w.units {
		w.T.Errorf("segments = %d, want %d", got, w.units)
	}
}

func archiveAcknowledged(w *world) {
	id := w.createStream()
	w.repeat(func() { w.Archive(id, value) })
}

// archivePacks measures the upload that the default segment age causes.
func archivePacks(w *world) {
	const streams = 200
	age := node.DefaultConfig().SegmentAge
	due := time.Now().Truncate(age).Add(age)
	w.smallStreams(streams)
	time.Sleep(time.Until(due.Add(-5 * time.Second)))
	before := w.total("varve_archive_slices_total")
	w.measure(func() { w.Advance(10 * time.Second) })
	if got := w.total("varve_archive_slices_total") - before; got != streams {
		w.T.Errorf("streams that were archived during the measurement = %v, want %d", got, streams)
	}
}

func wake(w *world) {
	ids := w.smallStreams(w.units + warmUp)
	time.Sleep(2 * node.DefaultConfig().HibernateAfter) // A shard hibernates after a whole period without use.
	w.AwaitHibernation(ids...)
	asleep := ids
	w.repeat(func() {
		w.appendTo(asleep[0].Stream.String())
		asleep = asleep[1:]
	})
	if slices.ContainsFunc(ids, w.Hibernates) {
		w.T.Error("a stream hibernates after an append, want all to be open")
	}
}

// idle lasts as long as the period of the compactor, so that it includes every frequent job.
func idle(w *world) {
	w.archive(w.smallStreams(100)...)
	w.Advance(time.Minute)
	w.measure(func() { time.Sleep(time.Duration(w.units) * time.Minute) })
}
