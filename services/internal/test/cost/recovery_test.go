//go:build cost

package cost_test

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// recoveryStreams is so large that one bucket request for every few streams exceeds the tolerance.
const recoveryStreams = 1000

func recoveryOperations() []operation {
	return []operation{
		{"snapshot", "snapshot of 1,000 small streams", 1, snapshot},
		{"restore", "restore of 1,000 small streams", 1, restoring((*world).smallStreams)},
		{"restore-auto-created", "restore of 1,000 streams that appends created", 1, restoring((*world).autoCreatedStreams)},
	}
}

func snapshot(w *world) {
	w.smallStreams(recoveryStreams)
	w.quiesce()
	w.measure(func() { w.Snapshot() })
}

func restoring(create func(w *world, n int) []meta.ShardID) func(*world) {
	return func(w *world) {
		ids := create(w, recoveryStreams)
		w.archive(ids...)
		w.loseBrokers()
		w.measure(w.restore)
		w.start()
		w.Holds(ids[0], value)
		w.Holds(ids[len(ids)-1], value)
	}
}

// autoCreatedStreams is [world.smallStreams] for streams that a restore finds in the packs, and not in the journal.
func (w *world) autoCreatedStreams(n int) []meta.ShardID {
	_, err := w.client.CreateNamespace(w.ctx, meta.DefaultNamespace, &sdk.NamespaceSettings{CreateOnAppend: new(true)}, "")
	w.Must(err)
	ids := make([]meta.ShardID, n)
	for i := range ids {
		w.appendTo(smallName(i))
		ids[i] = w.Shard(smallName(i), 0)
	}
	return ids
}

// loseBrokers replaces the cluster with one that has only its bucket, and has not started.
func (w *world) loseBrokers() {
	w.Settle()
	w.Kill()
	options := w.options()
	options.Bucket = w.Bucket
	w.Cluster = nodetest.New(w.T, options)
}

func (w *world) restore() {
	result, err := w.Restore(restore.Options{})
	w.Must(err)
	result.Close()
}
