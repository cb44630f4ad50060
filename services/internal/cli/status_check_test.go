package cli

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestWhatStatusWaitsFor(t *testing.T) {
	typed := func(p *varvev1.Problem) *sdk.ClusterHealth {
		return &sdk.ClusterHealth{Problems: []string{p.GetText()}, ProblemDetails: []*varvev1.Problem{p}}
	}
	for _, test := range []struct {
		name         string
		health       *sdk.ClusterHealth
		fails, waits bool // With --wait alone.
	}{
		{"a kind of a later release", typed(&varvev1.Problem{Kind: "new", CanEndByItself: true}), false, false},
		{"a misleading text", typed(&varvev1.Problem{Text: "near a limit: x", BlocksRestart: true, CanEndByItself: true}), true, true},
		{"a problem for an operator", typed(&varvev1.Problem{BlocksRestart: true}), true, false},
		{"failed uploads", &sdk.ClusterHealth{UnarchivableShards: 1}, true, true},
		{"lost objects", &sdk.ClusterHealth{UnarchivableShards: 1, DamagedShards: 1}, true, false},
		{"lost objects during a restart", &sdk.ClusterHealth{UnarchivableShards: 1, DamagedShards: 1, UnderReplicatedShards: 1}, true, true},
	} {
		s, wait, check := &state{health: test.health}, healthCheck{wait: 1}, healthCheck{on: true}
		if err := wait.judge(s); (err != nil) != test.fails {
			t.Errorf("%s: error of --wait = %v, want a failure: %t", test.name, err, test.fails)
		}
		if got := wait.worthWaiting(s); got != test.waits {
			t.Errorf("%s: --wait goes on waiting: %t, want %t", test.name, got, test.waits)
		}
		if check.judge(s) == nil {
			t.Errorf("%s: --check succeeds, want a failure", test.name)
		}
	}
}

func TestTheLineOfABrokerShowsItsDemotion(t *testing.T) {
	b := &sdk.Broker{Id: "b1", Registered: true, Demotion: &varvev1.Demotion{Part: "disk", State: "slow", Detail: "a sync takes 1s"}}
	if got, want := string(describeBroker(palette{}, b)), ", demoted: disk slow (a sync takes 1s)"; !strings.HasSuffix(got, want) {
		t.Errorf("line = %q, want it to end with %q", got, want)
	}
}
