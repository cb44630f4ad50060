package repack

import (
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/pack"
)

func TestALargeIndexIsReadInFewerRounds(t *testing.T) {
	for _, test := range []struct {
		name             string
		packs            int // Each has 1,000 slices.
		purge, requested bool
		roundsInAnHour   int
	}{
		{name: "small", packs: 100, roundsInAnHour: 6},
		{name: "half a million slices", packs: 500, roundsInAnHour: 2},
		{name: "ten million slices", packs: 10_000, roundsInAnHour: 1},
		{name: "an open purge", packs: 10_000, purge: true, roundsInAnHour: 6},
		{name: "a request", packs: 10_000, requested: true, roundsInAnHour: int(time.Hour / firstPause)},
	} {
		r := &round{Compactor: &Compactor{}, notes: noteSummary{whole: test.purge}}
		r.root = &pack.Root{}
		for range test.packs {
			r.root.Packs = append(r.root.Packs, pack.Ref{Slices: 1000})
		}
		s := schedule{interval: 10 * time.Minute}
		s.rest(r.unhurriedSlices())
		if test.requested {
			s.request()
		}
		if got := int(time.Hour / s.pause); got != test.roundsInAnHour {
			t.Errorf("%s: %d rounds in an hour, want %d", test.name, got, test.roundsInAnHour)
		}
	}
}
