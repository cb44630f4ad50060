package server_test

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// wantGone checks every use of an offset that is no longer part of the stream "s".
func (f *front) wantGone(offset string) {
	f.t.Helper()
	for _, live := range []string{"", "&live=long-poll", "&live=sse"} {
		f.want(410, "GET s?offset="+offset+live, "")
	}
	f.want(410, "GET s?offset=-1&live=sse", "", "Last-Event-ID: "+offset)
	f.want(410, "POST s", "x", asText, "Varve-Expected-Offset: "+offset)
}

func TestAnOffsetOfADeletedStreamIsGone(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, a *front) {
		old := a.want(201, "PUT s", "old", asText).next()
		tag := a.wantBody("s", "old").Get("ETag")
		var readers []*eventSource
		for _, f := range w.fronts { // This also puts the stream into each broker's cache.
			readers = append(readers, f.follow("s?offset="+old))
		}
		a.want(204, "DELETE s", "")
		a.wantGone(old)
		a.want(404, "GET s", "")

		a.want(201, "PUT s", "1", asJSON)
		w.fronts[1].want(204, "POST s", "[2,3]", asJSON)
		synctest.Wait() // The brokers learn of the delete through a watch.
		w.fronts[2].wantBody("s", "[1,2,3]", "If-None-Match: "+tag)
		for i, f := range w.fronts {
			readers[i].wantEnd()
			f.wantGone(old)
		}
	})
}

func TestOffsetsAcrossAnAbandon(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", "first", asText)
		id := w.shard("s")
		w.Lead(w.Nodes[1], id)
		kept := a.want(204, "POST s", "kept", asText, "Varve-Ack: archive").next()
		w.Settle()
		a.node.Kill()
		lost := w.fronts[1].want(204, "POST s", "lost", asText).next()
		var storage []meta.StorageID
		for _, f := range w.fronts[1:] {
			self, _ := f.node.Broker.Identity()
			storage = append(storage, self.Storage)
			f.node.Kill()
		}
		a.node.Start()
		w.Settle()
		_, err := a.node.Broker.Abandon(t.Context(), id, storage, false)
		check(t, err)

		if next := a.want(204, "POST s", "new", asText).next(); next <= lost {
			t.Errorf("offset after the abandon = %s, want it to sort after %s", next, lost)
		}
		a.wantBody("s?offset="+kept, "new")
		a.follow("s?offset=" + kept).wantData("new")
		a.wantGone(lost)
	})
}

func TestOffsetsAndProducersAcrossARestore(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		producer := []string{asText, "Producer-Id: p", "Producer-Epoch: 0", "Producer-Seq: 0", "Varve-Ack: archive"}
		a.want(201, "PUT s", "", asText)
		kept := a.want(200, "POST s", "kept", producer...).next()
		snapshot, err := a.node.Broker.Snapshots().TakeAndWait(t.Context())
		check(t, err)
		lost := a.want(204, "POST s", "lost", asText).next()
		a.node.Kill()

		next := nodetest.New(t, nodetest.Options{Bucket: w.Bucket})
		_, err = next.Restore(restore.Options{Snapshot: snapshot.ID.String()})
		check(t, err)
		next.Start()
		a = worldOf(t, next).fronts[0]

		a.want(204, "POST s", "kept", producer...)
		a.want(204, "POST s", "new", asText, "Varve-Expected-Offset: "+kept)
		a.wantBody("s?offset="+kept, "new")
		a.wantBody("s", "keptnew")
		a.wantGone(lost)
	})
}

func TestATrimmedOffsetIsGone(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		start := a.want(201, "PUT s", "", asJSON).next()
		a.want(204, "POST s", "[1,2,3]", asJSON)
		_, err := a.node.API.Records.Trim(t.Context(), w.root, recordapi.TrimRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "s"}}, Before: 2})
		check(t, err)
		a.want(410, "GET s?offset="+start, "")
		a.wantBody("s?offset=-1", "[3]")
		a.want(400, "GET s?offset="+start[:len(start)-1]+"9", "")
	})
}

func TestTheETagChangesWithTheRangeAndClosure(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "a", asText)
		first := a.wantBody("s", "a")
		if got := first.Get("Cache-Control"); got != "private, no-cache" {
			t.Errorf("Cache-Control = %q, want a private response that is validated each time", got)
		}
		a.want(304, "GET s", "", `If-None-Match: "other", W/`+first.Get("ETag"))
		a.want(204, "POST s", "b", asText)
		second := a.wantBody("s", "ab", "If-None-Match: "+first.Get("ETag"))
		a.want(204, "POST s", "", "Stream-Closed: true")
		a.wantBody("s", "ab", "If-None-Match: "+second.Get("ETag"))
	})
}
