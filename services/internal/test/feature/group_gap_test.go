package feature_test

import (
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// gapWorld has a stream with one record, which is followed by an aborted one.
type gapWorld struct {
	*nodetest.Cluster
	client *sdk.Client
	id     meta.ShardID
}

var errAbortForGap = errors.New("abort")

func withGap(t *testing.T, test func(*testing.T, gapWorld)) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := gapWorld{Cluster: c, client: c.SDK(sdk.Options{}), id: c.Create("n/gaps", 1)[0]}
		c.Append(w.id, "first")
		w.appendAborted()
		test(t, w)
	})
}

func (w gapWorld) appendAborted() {
	w.T.Helper()
	err := w.client.Transact(w.Context(), func(tx *sdk.Tx) error {
		w.Must(tx.Append(w.Context(), "n/gaps", sdk.Record{Value: []byte("aborted")}))
		return errAbortForGap
	})
	if !errors.Is(err, errAbortForGap) {
		w.T.Fatalf("the transaction ends with %v, want its abort", err)
	}
}

// start returns a member and the records that it gets.
func (w gapWorld) start(t *testing.T, o sdk.GroupOptions) (*worker, chan sdk.GroupRecord) {
	records := make(chan sdk.GroupRecord, 10)
	return startWorker(t, w.client, "n/gaps", o, func(_ *worker, r sdk.GroupRecord) { records <- r }), records
}

func (w gapWorld) awaitPosition(want uint64) {
	w.T.Helper()
	w.Within(time.Minute, "the group has passed the gap", func() bool { return w.Position(w.id, "g") == want })
}

func (w gapWorld) staysAt(want uint64) {
	w.T.Helper()
	w.Advance(3 * time.Second)
	if got := w.Position(w.id, "g"); got != want {
		w.T.Fatalf("the position is %d, want it to stay at %d", got, want)
	}
}

func TestAGroupMissesNothingWhenAGapIsTrimmed(t *testing.T) {
	withGap(t, func(t *testing.T, w gapWorld) {
		finish := make(chan struct{})
		first := startWorker(t, w.client, "n/gaps", sdk.GroupOptions{}, func(*worker, sdk.GroupRecord) { <-finish })
		func() {
			defer close(finish)
			w.staysAt(0)
		}()
		w.awaitPosition(2)
		first.stop()
		w.Must(errorOf(w.client.Trim(w.Context(), sdk.Shard{Stream: "n/gaps"}, 2)))
		w.Append(w.id, "second")
		_, records := w.start(t, sdk.GroupOptions{})
		w.Within(time.Minute, "the next member gets the next record", func() bool { return len(records) == 1 })
	})
}

func TestAGroupPassesAGapOnlyAfterTheManualCommit(t *testing.T) {
	withGap(t, func(t *testing.T, w gapWorld) {
		member, records := w.start(t, sdk.GroupOptions{ManualCommit: true})
		first := <-records
		w.appendAborted()
		w.staysAt(0)
		w.Must(member.group.Commit(w.Context(), first))
		w.awaitPosition(3)
		w.Append(w.id, "second")
		w.appendAborted()
		w.staysAt(3)
		member.stop()
		w.staysAt(3)
	})
}

func TestAGroupPassesAGapOnlyAfterTheTransaction(t *testing.T) {
	withGap(t, func(t *testing.T, w gapWorld) {
		member, records := w.start(t, sdk.GroupOptions{ManualCommit: true})
		err := member.group.Transact(w.Context(), []sdk.GroupRecord{<-records}, func(*sdk.Tx) error {
			w.staysAt(0)
			return errAbortForGap
		})
		if !errors.Is(err, errAbortForGap) {
			t.Fatalf("the transaction ends with %v, want its abort", err)
		}
		w.staysAt(0)
		w.Must(member.group.Transact(w.Context(), []sdk.GroupRecord{<-records}, func(*sdk.Tx) error { return nil }))
		w.awaitPosition(2)
	})
}

func TestTheProgressOfAReadPassesAGapButNoRecord(t *testing.T) {
	withGap(t, func(t *testing.T, w gapWorld) {
		progress := func(options ...sdk.ReadOption) (offset uint64) {
			options = append(options, sdk.InShard(0), sdk.OnProgress(func(next sdk.Position) { offset = next.Offset }))
			for _, err := range w.client.Read(w.Context(), "n/gaps", options...) {
				w.Must(err)
			}
			return offset
		}
		if got := progress(); got != 2 {
			t.Errorf("the progress is %d, want 2", got)
		}
		w.Append(w.id, "second", "third")
		for _, end := range []sdk.ReadOption{sdk.Limit(2), sdk.UntilOffset(3)} {
			if got := progress(end); got > 3 {
				t.Errorf("the progress is %d, but the record at 3 was not read", got)
			}
		}
	})
}

func TestAGroupStoresASkipThatNoRecordFollows(t *testing.T) {
	for _, manual := range []bool{false, true} {
		withGap(t, func(t *testing.T, w gapWorld) {
			w.Commit(w.id, "g", 0)
			w.Must(errorOf(w.client.Trim(w.Context(), sdk.Shard{Stream: "n/gaps"}, 2)))
			w.start(t, sdk.GroupOptions{SkipTrimmed: true, ManualCommit: manual})
			w.awaitPosition(2)
		})
	}
}
