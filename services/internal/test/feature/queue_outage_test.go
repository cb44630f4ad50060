package feature_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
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
		down.Kill()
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

		down.Start()
		w.Eventually("the letters are stored", func() bool { return len(w.letters()) > len(up) })
		w.Settle()
		if n := len(w.letters()); n != 1+len(up) {
			t.Errorf("%d dead letters after the outage, want %d", n, 1+len(up))
		}
		w.expect(strings.TrimSpace(strings.Repeat("job#1 ", 12-len(up))))
	}, "--replicas=1")
}

// Rows: Q5
func TestPurgeRemovesDeadLettersThatASnapshotKeeps(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "secret")
		w.ok(w.expect("secret#1")[0].Reject(w.ctx, "the reason"))
		n, id := w.Nodes[0], w.shard(0)
		_, err := w.client.CreateSnapshot(w.ctx)
		w.ok(err)
		w.Settle() // The snapshot is taken in the background.
		w.Cluster.Delete(id)
		w.Advance(2 * time.Minute)
		stored := func() bool { // Only a letter has its reason.
			return slices.ContainsFunc(w.Keys(""), func(key string) bool {
				data, _, _ := w.Bucket.Load(w.ctx, key, 1<<20) // An object may be deleted after the listing.
				return bytes.Contains(data, []byte("the reason"))
			})
		}
		if !stored() {
			t.Fatalf("the snapshot keeps no dead letter: the bucket has %q", w.Keys(""))
		}
		w.ok(n.Broker.PurgeWhole(w.ctx, id.Stream))
		w.Within(10*time.Minute, "the purge removes the letter", func() bool { return !stored() })
	}, "--sweep-interval=5s", "--sweep-grace=5s")
}
