package feature_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Each round lets one more of the compaction's uploads succeed, until none is refused. Rows: X11, X12
func TestACompactionThatStopsHalfWayShowsNoAbortedValue(t *testing.T) {
	uploads := 0
	for finished := false; !finished && !t.Failed(); uploads++ {
		run(t, nodetest.Options{Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, w world) {
			// The retention keeps compaction from merging all segments in one step.
			settings := &v1.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Minute), RetentionRecords: new(uint64(16))}
			id := w.CreateWith(&v1.CreateStreamRequest{Stream: "n/t", Settings: settings})[0]
			spanSegments := func(decision error, values ...string) {
				w.wantError(w.client.Transact(w.Context(), func(tx *sdk.Tx) error {
					for _, value := range values {
						w.Must(tx.Append(w.Context(), "n/t", sdk.Record{Key: []byte("k"), Value: []byte(value)}))
						w.Must(w.Any().Broker.Archive(w.Context(), id))
					}
					return decision
				}), decision)
			}
			spanSegments(nil, "old", "old", "new")
			spanSegments(errRefused, "x", "x", "x")
			w.Must(w.Any().Broker.Archive(w.Context(), id))
			var asked atomic.Int64
			w.Any().Faults.Inject(fault.Fault{Op: fault.Put, Times: -1, Before: bucket.ErrDenied, Match: func(c fault.Call) bool {
				return strings.Contains(c.Key, "/n/t") && asked.Add(1) > int64(uploads)
			}})
			time.Sleep(3 * time.Minute) // The job does not settle while it is refused.
			finished = asked.Load() <= int64(uploads)
			check := func(w world) {
				values := strings.Join(w.values("n/t"), " ")
				if values != "new" && (finished || values != "old new" && values != "old old new") {
					t.Fatalf("after %d uploads the stream has %q, want the newest committed value and no aborted one", uploads, values)
				}
			}
			check(w)
			w.Kill()
			restored, _ := w.restored("")
			check(restored)
		})
	}
	if uploads < 4 {
		t.Errorf("the test had %d rounds, want a compaction of several steps", uploads)
	}
}
