package feature_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestARestoreRepeatsJobsWhoseOutputIsLost(t *testing.T) {
	for name, older := range map[string]bool{"of an older queue": true, "of a new queue": false} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				output := w.Create("n/output", 1)[0]
				w.add(0, "early")
				if older {
					w.ok(w.expect("early#1")[0].Ack(w.ctx))
				}
				w.Advance(11 * time.Minute)
				w.configure(sdk.QueueSettings{Lease: time.Hour})
				w.Append(output, "this is never archived")
				if !older {
					w.ok(w.expect("early#1")[0].Ack(w.ctx))
				}
				w.put(0, jobRecord("", "cancelled", 0), jobRecord("", "late", 0), jobRecord("", "delayed", time.Hour))
				w.wantCancel(1, "CANCELLED")
				w.wantCancel(3, "CANCELLED")
				w.ok(w.expect("late#1")[0].Ack(w.ctx))
				w.Archive(w.shard(0), "new")
				w.Kill()

				w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
				w.client = w.SDK(sdk.Options{})
				w.Queue = w.client.Queue(jobsStream, "workers")
				want := "late#1 new#1"
				if !older {
					want = "early#1 " + want
				}
				w.ok(w.Ack(w.ctx, w.expect(want)...))
				w.Advance(70 * time.Minute)
				w.expect("")
				w.wantStates("DONE CANCELLED DONE CANCELLED DONE")
			})
		})
	}
}

func TestARestoreSetsBackOnlyTransactionsThatMayBeTorn(t *testing.T) {
	for name, archive := range map[string]bool{"acknowledged by the bucket": true, "acknowledged by a quorum": false} {
		t.Run(name, func(t *testing.T) {
			run(t, nodetest.Options{}, func(t *testing.T, w world) {
				in, middle := w.Create("n/in", 1)[0], w.Create("n/middle", 1)[0]
				w.Create("n/twin", 1)
				w.Create("n/out", 1)
				w.Append(in, "1", "2", "3")
				w.Append(w.Create("n/quiet", 1)[0], "this is never archived")
				stop := w.pipeline(sdk.TransactOptions{Archive: archive}, false)
				w.awaitCopy("n/in", "n/out")
				stop()
				w.Must(w.Any().Broker.Archive(w.Context(), in))
				w.Must(w.Any().Broker.Archive(w.Context(), w.log()))
				w.Kill()
				w, notices := w.restored("")
				if named := strings.Contains(notices, "they may be torn: n/"); named == archive {
					t.Errorf("the restore says %q, want the transactional ids named only if their output may be lost", notices)
				}
				defer w.pipeline(sdk.TransactOptions{}, false)()
				w.Append(in, "4")
				w.awaitCopy("n/in", "n/out")
				w.want(middle.Stream.String(), "1", "2", "3", "4")
			})
		})
	}
}
