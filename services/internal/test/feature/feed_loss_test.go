package feature_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// This file has the cases in which a feed could drop a record or a value, or keep a purged one.

func (w *feedWorld) limitValues(bytes uint64) {
	w.T.Helper()
	w.Must(errorOf(w.Any().SDK().UpdateStream(w.Context(), feedStream, &sdk.StreamSettings{MaxRecordBytes: &bytes}, 0, 0)))
	w.Advance(time.Second)
}

// tryPatterns makes one attempt to set the patterns. The SDK would repeat it.
func (w *feedWorld) tryPatterns(patterns ...string) error {
	client := w.Any().Client
	return errorOf(varvev1connect.NewFeedPatternServiceClient(client.HTTP2, client.URL).
		SetFeedPatterns(w.Context(), &varvev1.SetFeedPatternsRequest{Stream: feedStream, Patterns: patterns}))
}

func (w *feedWorld) wantPatternKept(err error) {
	w.T.Helper()
	const reason = varvev1.Reason_REASON_CONFIRMATION_REQUIRED
	if got := nodetest.Detail(err).GetReason(); got != reason {
		w.T.Fatalf("removing a pattern = %v with the reason %v, want %v", err, got, reason)
	}
	if got := w.describe().GetStream().GetFeed().GetPatterns(); !slices.Contains(got, "chat/*") {
		w.T.Fatalf("the patterns after the refusal are %q, want chat/* among them", got)
	}
}

func TestPatternOfAFeedThatIsBehindIsNotRemoved(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		resume := w.stall()
		id := w.source("a", "stalled")
		w.wantPatternKept(w.tryPatterns("mail/*"))
		w.Must(w.tryPatterns("chat/*", "mail/*"))
		resume()
		w.wantCopies("stalled")

		w.Must(errorOf(w.Any().SDK().SetFeedPaused(w.Context(), feedStream, true)))
		w.Append(id, "paused")
		w.wantPatternKept(w.tryPatterns("mail/*"))
		w.Must(errorOf(w.Any().SDK().SetFeedPaused(w.Context(), feedStream, false)))
		w.setPatterns("mail/*")
		w.wantCopies("stalled", "paused")
	})
}

func TestConfirmedRemovalOfAPatternGivesUpItsRecords(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		client := w.Any().SDK()
		w.setPatterns("chat/*", "mail/*")
		w.Must(errorOf(client.SetFeedPaused(w.Context(), feedStream, true)))
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/chat/a", Settings: forAMinute()})[0]
		w.Archive(id, "given up")
		w.Append(w.Create("n/mail/a", 1)[0], "kept")
		if _, err := client.SetFeedPatterns(w.Context(), feedStream, []string{"mail/*"}); !errors.Is(err, sdk.ErrUnconfirmed) {
			t.Fatalf("removing a pattern = %v, want %v", err, sdk.ErrUnconfirmed)
		}
		w.Must(errorOf(client.SetFeedPatterns(sdk.Confirmed(w.Context()), feedStream, []string{"mail/*"})))
		w.Must(errorOf(client.SetFeedPaused(w.Context(), feedStream, false)))
		awaitFirstOffset(w.Cluster, id, 1) // The feed no longer holds the record.
		w.wantCopies("kept")
	})
}

func TestPatternIsNotRemovedWhileATransactionHoldsRecordsBack(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "one")
		w.Must(w.Any().SDK().Transact(w.Context(), func(tx *sdk.Tx) error {
			w.Must(tx.Append(w.Context(), "n/chat/a", sdk.Record{Value: []byte("open")}))
			w.wantCopies("one")
			w.Append(id, "behind")
			w.wantPatternKept(w.tryPatterns("mail/*"))
			return nil
		}))
		w.setPatterns("mail/*")
		w.wantCopies("one", "open", "behind")
	})
}

func TestFeedCopiesTheValuesThatItsSourcesAccept(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		settings := &varvev1.StreamSettings{MaxRecordBytes: new(uint64(4 << 20))}
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/chat/a", Settings: settings})[0]
		if got := w.describe().GetStream().GetEffective().GetMaxRecordBytes(); got != 4<<20 {
			t.Errorf("the feed is described with a limit of %d bytes on values, want 4 MiB", got)
		}
		large := strings.Repeat("x", 2<<20)
		w.Append(id, large)
		if got := w.awaitCopies(1)[0]; got != large {
			t.Errorf("the copy has %d bytes, want %d", len(got), len(large))
		}
	})
}

func TestCopyThatLostItsValueBecomesADeadLetter(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.limitValues(1 << 10)
		q := w.queue(feedStream)
		w.source("a", strings.Repeat("x", 2<<10), "small")
		w.wantCopies("", "small")
		w.drain(q, "small")
		letters := w.wantLetters("")
		w.Must(errorOf(q.Redrive(w.Context(), letters[0].ID)))
		w.drain(q, "")
	})
}

func TestPurgeReachesASourceThatARestoreHasLost(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("kept", "kept")
		w.Create("n/chat/again", 1)
		w.purge("n/chat/again")
		w.Snapshot()
		for _, n := range w.Running() { // The journal does not get the following creations.
			n.Faults.Inject(fault.Fault{Op: fault.Put, Key: journal.Folder, Times: -1})
		}
		w.source("new", "private")
		w.wantCopies("kept", "private")
		w.source("again", "private too")
		w.wantCopies("kept", "private", "private too")
		w.archiveFeed()
		w.restoreAfterCrash()
		w.wantCopies("kept", "private", "private too")
		for _, name := range []string{"chat/new", "chat/again"} {
			if _, err := w.Any().Catalog.Stream(w.Context(), meta.StreamName{Namespace: "n", Name: name}); err == nil {
				t.Fatalf("the restore has stream %s, want it lost", name)
			}
		}

		_, err := w.Any().Client.Catalog.DeleteStream(w.Context(), &varvev1.DeleteStreamRequest{Stream: "n/chat/new", Whole: true})
		nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
		w.purge("n/chat/again")
		w.source("new", "successor")
		w.wantCopies("kept", "successor")
	})
}
