package tombstone

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

func TestRowsThatStayAreReadInFewerFolds(t *testing.T) {
	inWorld(t, func(w *world) {
		const kept = 30_000 // They add a minute to the period.
		w.must(w.cat.Purges().Import(w.Context(), w.delete(kept, time.Now()), nil))
		w.days(2)
		folds, last := 0, meta.Micros(0)
		for range 2 * 21 {
			time.Sleep(30 * time.Second)
			w.must(w.folder.step(w.Context()))
			fold, err := w.cat.Tombstones().LastFold(w.Context())
			w.must(err)
			if last != 0 && fold.Time != last {
				folds++
			}
			last = fold.Time
		}
		if folds != 1 {
			w.Errorf("%d folds in 21 minutes, want 1", folds)
		}
	})
}
