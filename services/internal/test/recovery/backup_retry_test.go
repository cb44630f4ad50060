package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestACopyTakesAnotherSnapshot(t *testing.T) {
	for want, harm := range map[string]func(*nodetest.Cluster) (mend func()){
		"checksum mismatch": failSnapshots,
		"is not atomic":     tearSnapshots,
		"could not reach": func(c *nodetest.Cluster) func() {
			return c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/t/big/", Times: -1})
		},
		"broker a stopped": func(c *nodetest.Cluster) func() {
			n, started := c.Any(), make(chan struct{})
			hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "snapshots/"})
			go func() {
				defer close(started)
				<-hold.Arrived()
				n.Restart(10 * time.Second)
				hold.Release()
			}()
			return func() { <-started }
		},
	} {
		t.Run(want, func(t *testing.T) {
			withCopy(t, func(t *testing.T, c copied) {
				mend, reason := harm(c.Cluster), ""
				c.Append(c.big, large("second"))
				done := c.mustCopy(backup.CopyOptions{Retrying: func(why string) {
					reason += why
					mend()
				}})
				if !strings.Contains(reason, want) || done.Snapshot.NotAtomic {
					t.Errorf("the reason for another snapshot is %q, and the copy has %+v; want %q and an atomic snapshot", reason, done.Snapshot, want)
				}
				c.restored().Holds(c.big, large("first big"), large("second"))
			})
		})
	}
}

func TestACopyStaysAtomic(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		tearSnapshots(c.Cluster)
		if _, err := c.copy(backup.CopyOptions{}); !strings.Contains(fmt.Sprint(err), "is not atomic, so the target keeps snapshot 1-1") {
			t.Errorf("the copy returned %v, want a refusal", err)
		}
		if !c.mustCopy(backup.CopyOptions{AcceptLoss: true}).Snapshot.NotAtomic {
			t.Error("the accepted copy is atomic, want the one that was refused")
		}
	})
}
