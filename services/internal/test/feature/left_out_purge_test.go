package feature_test

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// These tests check that a purge also holds for the streams that a restore has left out.

// leaveOut creates sources whose only record is their name, and restores nothing but their feed.
func (w *feedWorld) leaveOut(names ...string) {
	w.T.Helper()
	for i, name := range names {
		w.source(name, name)
		w.wantCopies(names[:i+1]...)
	}
	w.Snapshot()
	w.Kill()
	w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Include: []string{feedStream}})
	w.wantCopies(names...)
}

func (w *feedWorld) wantLeftOut(want ...string) {
	w.T.Helper()
	var got []string
	for s, err := range w.Any().SDK().LeftOut(w.Context()) {
		w.Must(err)
		got = append(got, s.GetName())
	}
	if !slices.Equal(got, want) {
		w.T.Errorf("the left-out streams are %q, want %q", got, want)
	}
}

// wantCopiesNow does not wait, so no broker can learn of a purge meanwhile.
func (w *feedWorld) wantCopiesNow(want ...string) {
	w.T.Helper()
	if got := w.Read(w.feed, 0); !slices.Equal(got, want) {
		w.T.Errorf("the feed has %q, want %q", got, want)
	}
}

func TestAPurgeByNameOrPrefixIncludesLeftOutStreams(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.leaveOut("ada/1", "ada/2", "bob", "eve")
		client := w.Any().SDK()
		for _, dryRun := range []bool{true, false} {
			w.wantLeftOut("n/chat/ada/1", "n/chat/ada/2", "n/chat/bob", "n/chat/eve")
			purged, err := client.DeleteStreams(w.Context(), "n/chat/ada/", sdk.DeleteStreamsOptions{Purge: true, DryRun: dryRun})
			w.Must(err)
			if got := len(purged.GetStreams()); got != 2 {
				t.Errorf("the purge by prefix with dry run = %t names %d streams, want 2", dryRun, got)
			}
		}
		w.wantCopiesNow("bob", "eve")
		w.purge("n/chat/bob")
		w.wantCopiesNow("eve")
		w.wantLeftOut("n/chat/eve")
	})
}

func TestAPurgeIncludesALaterStreamOfItsNameThatARestoreHasDiscarded(t *testing.T) {
	withFeed(t, func(_ *testing.T, w *feedWorld) {
		first := w.source("a", "first")
		snapshot := w.Snapshot()
		w.Delete(first)
		w.source("a", "second")
		w.Snapshot()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Snapshot: snapshot})
		w.wantLeftOut("n/chat/a")
		w.purge("n/chat/a")
		w.wantLeftOut()
	})
}

func TestThePurgeOfALeftOutStreamHidesItsCopiesAtOnce(t *testing.T) {
	withFeed(t, func(_ *testing.T, w *feedWorld) {
		w.leaveOut("ada", "bob")
		w.Must(errorOf(w.Any().SDK().PurgeLeftOut(w.Context(), []string{"n/chat/ada"})))
		w.wantCopiesNow("bob")
	})
}

func TestThePurgeOfALeftOutStreamWaitsForTheBucket(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.leaveOut("ada")
		for _, n := range w.Running() {
			n.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1})
		}
		for range 2 { // The repetition no longer finds the stream, which a caller would take for a success.
			_, err := w.Any().SDK().PurgeLeftOut(w.Context(), []string{"n/chat/ada"})
			if !errors.Is(err, sdk.ErrUnavailable) {
				t.Fatalf("a purge while the bucket is down = %v, want %v", err, sdk.ErrUnavailable)
			}
		}
	})
}

func TestAnAdoptedFeedHasNoCopyOfASourceThatWasPurgedMeanwhile(t *testing.T) {
	for name, anotherFeed := range map[string]bool{"alone": false, "beside another feed": true} {
		t.Run(name, func(t *testing.T) {
			withFeed(t, func(_ *testing.T, w *feedWorld) {
				w.source("ada", "ada")
				w.wantCopies("ada")
				w.source("bob", "bob")
				w.wantCopies("ada", "bob")
				snapshot := w.Snapshot()
				w.Must(w.Any().SDK().DeleteSnapshot(w.Context(), snapshot)) // Its records stay archived.
				w.Advance(time.Minute)
				w.Kill()
				w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Include: []string{"n/chat/ada", "n/chat/bob"}})
				if anotherFeed {
					w.Must(w.createFeed("n/other", &varvev1.Feed{Patterns: []string{"mail/*"}}))
				}
				w.Must(w.Any().SDK().Inherit(w.Context()))
				w.purge("n/chat/ada")
				w.Advance(3 * time.Hour) // This is long enough to forget a purge that nothing needs.
				w.Must(w.Any().Catalog.PurgedNames().Forget(w.Context()))

				w.Must(errorOf(w.Any().SDK().AdoptLeftOut(w.Context(), []string{feedStream}, false)))
				w.Must(w.Any().Catalog.PurgedNames().Forget(w.Context()))
				w.Kill()
				w.Start()
				w.wantCopies("bob")
			})
		})
	}
}

func TestAPurgeDoesNotReadTheLeftOutStreamsOfOtherNames(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		var names []string
		for i := range 40 {
			names = append(names, "old/"+strconv.Itoa(i))
		}
		w.leaveOut(names...)
		w.Create("n/other", 1)
		before := w.KV.RowsRead("recovery")
		w.purge("n/other")
		if rows := w.KV.RowsRead("recovery") - before; rows >= len(names) {
			t.Errorf("the purge reads %d rows, want fewer than the %d left-out streams", rows, len(names))
		}
	})
}
