package feature_test

import (
	"testing"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The survivor has every record, but does not know that the last one is archived. The compactor has dropped
// the mark that it knows, and its log began after that mark.
func TestAnAbandonedShardArchivesAlthoughItsSurvivorMissedAnUpload(t *testing.T) {
	for name, lag := range map[string]time.Duration{"the mark": time.Millisecond, "the confirmation": 5 * time.Second} {
		t.Run("it has missed "+name, func(t *testing.T) {
			flags := []string{"--segment-age=3s", "--hibernate-after=1m", "--snapshot-every=0"}
			run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(_ *testing.T, w world) {
				id := w.Create("n/a", 1)[0]
				w.Commit(id, "g", 0) // The slice of this mark has no record that would keep it.
				w.AwaitHibernation(id)
				w.Append(id, "1")
				leader := w.Leader(id)
				leader.Faults.Inject(fault.Fault{Op: fault.Put, Key: "packs/", Times: -1, Delay: lag})
				time.Sleep(lag + 500*time.Millisecond)
				survivor := leader.Others()[0]
				survivor.Kill()
				time.Sleep(15 * time.Second)
				var lost []string
				for _, n := range survivor.Others() {
					self, _ := n.Broker.Identity()
					lost = append(lost, self.Storage.String())
				}
				w.Kill()
				survivor.Start()
				for range 3 {
					time.Sleep(time.Minute)
					w.Must(survivor.Broker.Compactor().Round(w.Context()))
				}
				_, err := survivor.Client.Cluster.AbandonShard(w.Context(), &v1.AbandonShardRequest{Stream: "n/a", Lost: lost})
				w.Must(err)
				w.Archive(id, "2")
				w.Must(survivor.Broker.Compactor().Round(w.Context()))
				if faults := nodetest.Faults(w.T, w.Bucket); len(faults) > 0 {
					w.T.Errorf("fsck finds %v, want nothing", faults)
				}
				restored, _ := w.restored("")
				restored.want("n/a", "1", "2")
			})
		})
	}
}
