package edge_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
)

// Each shard has one replica, so killing the broker of the dead letters makes them unavailable,
// together with some shards of the stream.
//
// Rows: Q4
func TestUnavailableShardsHoldUpNoOthers(t *testing.T) {
	withQueue(t, 12, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.add(0, "first")
		w.ok(w.expect("first#1")[0].Reject(w.ctx, ""))
		down := w.Leader(w.internalStreams()[0].Shard(0))
		var up []uint32
		for shard := range uint32(12) {
			if w.add(shard, "job"); w.Leader(w.shard(shard)) != down {
				up = append(up, shard)
			}
		}
		if len(up) == 0 || len(up) == 12 {
			t.Fatalf("%d of 12 shards are on other brokers, want some", len(up))
		}
		w.kill(down)
		time.Sleep(2 * time.Minute) // The brokers forget which shards had records.
		var got []uint32
		w.ok(w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
			got = append(got, j.Shard)
			return sdk.Reject(errors.New("bad"))
		}, sdk.WorkOptions{Limit: len(up)}))
		if slices.Sort(got); !slices.Equal(got, up) {
			t.Errorf("received from the shards %v, want %v", got, up)
		}
		ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
		defer cancel()
		if jobs, err := w.Receive(ctx, 1, 0); err == nil {
			t.Errorf("a receive returned %v, want an error because some shards may have records", jobs)
		}

		w.revive(down)
		time.Sleep(time.Minute)
		if n := len(w.letters()); n != 1+len(up) {
			t.Errorf("%d dead letters after the outage, want %d", n, 1+len(up))
		}
		w.expect(strings.TrimSpace(strings.Repeat("job#1 ", 12-len(up))))
	}, func(_ int, o *servicetest.Options) { o.Copies = 1 })
}

// Rows: Q5
func TestPurgeRemovesDeadLettersThatASnapshotKeeps(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "secret")
		w.ok(w.expect("secret#1")[0].Reject(w.ctx, ""))
		n, id := w.Nodes[0], w.shard(0)
		_, err := w.client.CreateSnapshot(w.ctx)
		w.ok(err)
		time.Sleep(time.Minute) // The snapshot is taken in the background.
		n.Delete(id)
		time.Sleep(10 * time.Minute)
		letters := "streams/" + meta.InternalNamespace + "/"
		if len(n.Keys(letters)) == 0 {
			t.Fatalf("the snapshot keeps no dead letter: the bucket has %q", n.Keys("streams/"))
		}
		w.ok(n.Broker.PurgeWhole(w.ctx, id.Stream))
		time.Sleep(10 * time.Minute)
		if keys := n.Keys(letters); len(keys) > 0 {
			t.Errorf("the purge left %q", keys)
		}
	})
}
