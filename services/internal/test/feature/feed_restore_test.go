package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/node/restore"
)

// restoreAfterCrash loses every broker, and with them all that is not archived.
func (w *feedWorld) restoreAfterCrash() {
	w.Kill()
	w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
}

// archiveFeed uploads the feed's copies, and lets no source store its position.
func (w *feedWorld) archiveFeed() {
	w.Must(w.Leader(w.feed).Broker.Archive(w.Context(), w.feed))
}

func TestMovedFeedHasEachRecordOnce(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id, want := w.source("a", "one", "two"), []string{"one", "two"}
		for _, value := range []string{"three", "four"} {
			w.wantCopies(want...)
			w.Snapshot()
			w.restoreAfterCrash()
			w.Append(id, value)
			want = append(want, value)
		}
		w.wantCopies(want...)
		w.Kill()
		w.Start()
		w.Advance(3 * time.Minute)
		w.wantCopies(want...)
		w.wantMissed(0, 0)
	})
}

func TestRestoredSourceCopiesTheOffsetsThatItUsesAgain(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Snapshot()
		source := w.Create("n/chat/a", 1)[0]
		w.Archive(source, "kept")
		w.Append(source, "lost")
		w.wantCopies("kept", "lost")
		w.archiveFeed()
		w.restoreAfterCrash()
		w.Holds(source, "kept")
		w.Append(source, "new")
		w.wantCopies("kept", "lost", "new")
	}, "--shared-below=0")
}

func TestRestoredSourceWithoutAPositionRepeatsNothing(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Snapshot()
		resume, source := w.stall(), w.Create("n/chat/a", 1)[0]
		w.Archive(source, "one")
		resume()
		w.wantCopies("one")
		w.archiveFeed()
		w.restoreAfterCrash()
		w.Append(source, "two")
		w.wantCopies("one", "two")
	}, "--shared-below=0")
}
