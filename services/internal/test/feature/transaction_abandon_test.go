package feature_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A hibernating shard does not wake on one broker, and there is nothing to abandon in it.
func TestAnAbandonAsksForABrokerIfItsCoordinatorHibernates(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, w world) {
		a := w.Create("n/a", 1)[0]
		end := w.begin(patient, "x", "n/a")
		w.Append(a, "1")
		w.Advance(time.Second)
		w.Lead(w.Nodes[1], a) // A leader that survives can recover the shard without an abandon.
		w.Advance(time.Second)
		request := &v1.AbandonShardRequest{Stream: "n/a"}
		for _, n := range w.Nodes[1:] {
			self, _ := n.Broker.Identity()
			request.Lost = append(request.Lost, self.Storage.String())
			n.Kill()
		}
		// The leases of the killed brokers end. The cluster may not settle: an upload that has begun waits for a quorum.
		time.Sleep(time.Minute)
		log := w.log()
		_, err := w.Any().Client.Cluster.AbandonShard(w.Context(), &v1.AbandonShardRequest{Stream: log.Stream.String(), Shard: log.Shard, Lost: request.Lost})
		w.Must(err)
		w.AwaitHibernation(log)
		_, err = w.Any().Client.Cluster.AbandonShard(w.Context(), request)
		if err == nil || !strings.Contains(err.Error(), "start another broker") {
			t.Fatalf("abandon = %v, want the advice to start another broker", err)
		}

		w.Nodes[1].Disk = vfstest.NewMem(0)
		w.Nodes[1].Start()
		w.Eventually("the abandon succeeds", func() bool {
			_, err := w.Any().Client.Cluster.AbandonShard(w.Context(), request)
			return err == nil
		})
		w.want("n/a", "1")
		w.wantError(end(nil), sdk.ErrTransactionAborted)
	})
}
