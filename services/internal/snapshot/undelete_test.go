package snapshot_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/brokertest"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Entries that arrive during an upload lie between a manifest's archived range and its mark. The
// copy keeps that manifest's lineage, so its own marks must come after that mark.
func TestACopyIsArchivedAfterALateMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := servicetest.Start(t, servicetest.Options{})
		id := n.Create("logs/app")
		upload := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "streams/logs/app", Times: 1})
		go n.Archive(id, "old")
		<-upload.Arrived()
		for range 10 {
			n.Append(id, "only in the log")
		}
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/logs/app", Times: -1, Before: bucket.ErrUnavailable})
		upload.Release()
		synctest.Wait()
		copied, err := brokertest.Undelete(t, n, brokertest.TakeSnapshot(t, n), "logs/app", "logs/copy", false)
		if err != nil {
			t.Fatal(err)
		}
		n.Archive(copied, "new")
		again, err := brokertest.Undelete(t, n, brokertest.TakeSnapshot(t, n), "logs/copy", "logs/again", false)
		if err != nil {
			t.Fatal(err)
		}
		if got := n.Read(again, 0); !slices.Equal(got, []string{"old", "new"}) {
			t.Errorf("archived records of the copy = %q, want old and new", got)
		}
	})
}
