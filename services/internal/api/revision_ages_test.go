package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
)

func TestRevisionsShareTheirWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ages revisionAges
		for i, step := range []struct {
			pause             time.Duration
			revision, current meta.Revision
			want              time.Duration
		}{
			{revision: 10, current: 20, want: 5 * time.Second},
			{pause: 3 * time.Second, revision: 10, current: 25, want: 2 * time.Second}, // A retry.
			{revision: 20, current: 25, want: 2 * time.Second},
			{revision: 21, current: 25, want: 5 * time.Second},
			{pause: 2 * time.Second, revision: 15, current: 30, want: 0},
			{revision: 25, current: 30, want: 3 * time.Second},
			{pause: time.Hour, revision: 1, current: 40, want: 0},
			{revision: 26, current: 40, want: 5 * time.Second},
		} {
			time.Sleep(step.pause)
			if got := max(0, time.Until(ages.reaches(step.revision, step.current, 5*time.Second))); got != step.want {
				t.Errorf("step %d: revision %d is old enough in %v, want %v", i, step.revision, got, step.want)
			}
		}
	})
}
