package restore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/servicetest"
)

func TestRestoreAndUndeleteKeepWritersClosingAndTheTTL(t *testing.T) {
	inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
		n, config := start(t, servicetest.World{}), catalog.StreamConfig{ContentType: "text/plain", TTL: time.Hour}
		open, closed := n.CreateWith("n/open", config), n.CreateWith("n/closed", config)
		send := func(id meta.ShardID, note entry.NotePayload, values ...string) (broker.Result, error) {
			a := broker.Append{Note: &note, Level: replica.Archive}
			if len(values) > 0 {
				a.Batch = servicetest.Batch(batch.NoProducer(), values...)
			}
			return n.Send(n.Context(), id, a)
		}
		first := entry.NotePayload{Writer: entry.Writer{ID: entry.NewWriterID("w")}, StreamSeq: "5"}
		_, written := send(open, first, value("a"))
		n.Archive(closed, value("a"))
		_, ended := send(closed, entry.NotePayload{Close: true}) // It has no records to wait for.
		if err := errors.Join(written, ended); err != nil {
			t.Fatal(err)
		}
		check := func(when string) {
			t.Helper()
			if r, err := send(open, first, value("a")); err != nil || !r.Duplicate {
				t.Errorf("%s: the retry = %+v, %v, want a duplicate", when, r, err)
			}
			if _, err := send(open, entry.NotePayload{StreamSeq: "5"}, "b"); !errors.As(err, new(*meta.WriterRefused)) {
				t.Errorf("%s: an old stream sequence = %v, want it refused", when, err)
			}
			if _, err := send(closed, entry.NotePayload{}, "b"); !errors.As(err, new(*meta.StreamClosed)) {
				t.Errorf("%s: an append = %v, want the stream closed", when, err)
			}
			if row, err := n.Catalog.Stream(t.Context(), open.Stream); err != nil || row.Config != config {
				t.Errorf("%s: settings = %+v, %v, want %+v", when, row.Config, err, config)
			}
		}
		n.Kill()
		time.Sleep(2 * config.TTL) // The TTL starts again in the new cluster.
		n, _ = restored(t, options(t, n.Bucket))
		// A bucket in memory has no clock by which the new cluster could verify its own.
		if _, err := n.Broker.Clock().Confirm(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		check("after a restore")

		snapshot := takeSnapshot(t, n)
		time.Sleep(2 * config.TTL)
		synctest.Wait()
		for _, id := range []*meta.ShardID{&open, &closed} {
			wantNoStream(t, n, id.Stream)
			var err error
			if *id, err = undelete(t, n, snapshot, id.Stream); err != nil {
				t.Fatal(err)
			}
		}
		check("after an undelete")
	})
}
