package feature_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/base/problem"
)

func TestStatusShowsTheLagAndTheMissedRecordsOfAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		expect := func(text, notice string) {
			t.Helper()
			has := func(lines []string, want string) bool {
				return want == "" && len(lines) == 0 || want != "" && slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, want) })
			}
			for _, n := range w.Running() {
				h, err := n.SDK().ClusterHealth(w.Context())
				w.Must(err)
				if !has(h.GetProblems(), text) || !has(h.GetNotices(), notice) {
					t.Fatalf("the status has the problems %q and the notices %q, want %q and %q", h.GetProblems(), h.GetNotices(), text, notice)
				}
				if why := (health.Cluster{Problems: problem.Decode(h.GetProblemDetails())}).Summary(); why != "" {
					t.Fatalf("rebalancing waits for %q, want it to ignore feeds", why)
				}
			}
		}
		resume, id := w.stall(), w.source("a", "one", "two")
		w.Advance(20 * time.Second)
		expect("", "")
		w.Advance(time.Minute)
		expect("feed n/all is behind, and its oldest uncopied record is 1m", "")
		expect("fence", "")
		w.Delete(id)
		resume()
		w.wantMissed(2, 0)
		expect("", "feed n/all has recently missed 2 records of deleted sources, and 0 trimmed or compacted; last from n/chat/a")
	})
}
