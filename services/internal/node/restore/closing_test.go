package restore_test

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
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestRestoreAndUndeleteKeepWritersClosingAndTheTTL(t *testing.T) {
	inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
		n, config := start(t, nodetest.Options{}), catalog.StreamConfig{ContentType: "text/plain", TTL: 10 * time.Minute}
		open, closed := n.CreateWith("n/open", config), n.CreateWith("n/closed", config)
		send := func(id meta.ShardID, note entry.NotePayload, values ...string) (broker.Result, error) {
			a := broker.Append{Note: &note, Level: replica.Archive}
			if len(values) > 0 {
				a.Batch = nodetest.Batch(batch.NoProducer(), values...)
			}
			return n.Send(n.Cluster().Context(), id, a)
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
			row, err := n.Catalog.Stream(t.Context(), open.Stream)
			row.Config.Ancestors = nil // An undelete adds them.
			if err != nil || !row.Config.Equal(config) {
				t.Errorf("%s: settings = %+v, %v, want %+v", when, row.Config, err, config)
			}
		}
		n.Kill()
		time.Sleep(2 * config.TTL) // The TTL starts again in the new cluster.
		n, _ = restored(t, fromBucketOf(t, n))
		time.Sleep(5 * time.Minute)
		check("after a restore")

		from := takeSnapshot(t, n)
		time.Sleep(2 * config.TTL)
		synctest.Wait()
		for _, id := range []*meta.ShardID{&open, &closed} {
			wantNoStream(t, n, id.Stream)
			var err error
			if *id, err = undelete(t, n, from, id.Stream); err != nil {
				t.Fatal(err)
			}
		}
		check("after an undelete")
	})
}

func TestAStreamWhoseCloseIsLostIsNotDescribedAsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), start(t, nodetest.Options{})
		kept, lost := n.Create("n/kept"), n.Create("n/lost")
		closed := map[meta.ShardID]bool{kept: true, lost: false}
		for id := range closed {
			n.Archive(id, "a")
			row, err := n.Catalog.Stream(ctx, id.Stream)
			if err == nil && closed[id] { // Otherwise the row is ahead of the bucket and the snapshot.
				_, err = n.Send(ctx, id, broker.Append{Note: &entry.NotePayload{Close: true}, Level: replica.Archive})
			}
			if err == nil {
				_, err = n.Catalog.Streams().NoteClosed(ctx, row)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		from := takeSnapshot(t, n)
		n.Kill()
		n.StartOn(vfstest.NewMem(9))
		time.Sleep(30 * time.Second)
		for id, want := range closed {
			check := func(when string) {
				if row, err := n.Catalog.Stream(ctx, id.Stream); err != nil || row.Config.Closed != want {
					t.Errorf("%s: %s is closed = %v (error %v), want %v", when, id.Stream, row.Config.Closed, err, want)
				}
			}
			abandon(t, n, id)
			check("after an abandon")
			if _, err := undelete(t, n, from, id.Stream); err != nil {
				t.Fatal(err)
			}
			check("after an undelete")
		}
	})
}

func TestTheTTLOfAnUndeletedStreamStartsAfterTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = time.Minute
		ctx, n := t.Context(), start(t, nodetest.Options{})
		id, copied := n.CreateWith("n/s", catalog.StreamConfig{TTL: ttl}), meta.StreamName{Namespace: "n", Name: "copy"}
		n.Archive(id, large("a"))
		u := snapshot.Undelete{Snapshot: takeSnapshot(t, n), Stream: id.Stream, As: copied, Request: "once"}
		hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Times: -1})
		if got, err := n.Broker.Snapshots().Undelete(ctx, u); err != nil || got.Done {
			t.Fatalf("undelete = %+v, %v, want it under way", got, err)
		}
		time.Sleep(ttl / 4)
		hold.Release()
		time.Sleep(ttl)
		if _, err := n.Catalog.Stream(ctx, copied); err != nil {
			t.Errorf("a TTL after the copy: %v, want the stream alive", err)
		}
		time.Sleep(ttl)
		wantNoStream(t, n, copied)
	})
}
