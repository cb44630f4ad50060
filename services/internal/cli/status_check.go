package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// healthCheck holds the flags with which "cluster status" judges the cluster. Each of them turns the check on.
type healthCheck struct {
	on      bool
	wait    time.Duration
	brokers uint
}

func (h *healthCheck) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&h.on, "check", false, "exit with code 1 if a shard, a broker or a member of the catalog has a problem")
	flags.DurationVar(&h.wait, "wait", 0, "like --check, but first wait up to this long for the problems that can end by themselves")
	flags.UintVar(&h.brokers, "min-brokers", 0, "like --check, and also require this many running brokers")
}

// await returns the first state that waiting cannot improve, or the first one after the wait.
func (h *healthCheck) await(ctx context.Context, r *remote, c *sdk.Client) (state, error) {
	if h.wait < 0 {
		return state{}, usage("--wait is %s: it must not be negative", unit.Duration(h.wait))
	}
	for deadline := time.Now().Add(h.wait); ; job.Sleep(ctx, 500*time.Millisecond) {
		attempt, cancel := r.bounded(ctx)
		s, err := getState(attempt, c, r.json)
		cancel()
		refused := errors.Is(err, sdk.ErrUnauthenticated) || errors.Is(err, sdk.ErrDenied)
		if refused || ctx.Err() != nil || !time.Now().Before(deadline) || err == nil && !h.worthWaiting(&s) {
			return s, err
		}
	}
}

// worthWaiting reports whether something is wrong that can end by itself. A problem that needs an operator does
// not cut the wait for the others short, because a script may restart the next broker whatever the exit code is.
func (h *healthCheck) worthWaiting(s *state) bool {
	if uint(len(s.cluster.GetBrokers())) < h.brokers {
		return true
	}
	return slices.ContainsFunc(h.failures(s), func(p problem.Problem) bool { return p.CanEndByItself })
}

// judge returns an error that sums up what is wrong, or nil.
func (h *healthCheck) judge(s *state) error {
	if failures := h.failures(s); len(failures) > 0 {
		summary := strings.Join(problem.Texts(failures), "; ")
		if h.wait > 0 && !h.worthWaiting(s) {
			return fmt.Errorf("the cluster is unhealthy, and waiting will not help: %s", summary)
		}
		return fmt.Errorf("the cluster is unhealthy: %s", summary)
	}
	if running := len(s.cluster.GetBrokers()); uint(running) < h.brokers {
		return fmt.Errorf("the cluster has %s, and --min-brokers is %d", unit.Count(running, "running broker"), h.brokers)
	}
	return nil
}

// failures lists what fails the check. Without --check, that is only what holds up a rolling restart.
func (h *healthCheck) failures(s *state) (list []problem.Problem) {
	health := s.health
	if unhealthy := health.GetOfflineShards() + health.GetUnderReplicatedShards() + health.GetUnarchivableShards(); unhealthy > 0 {
		list = append(list, problem.Problem{Text: "shards: " + countShards(palette{}, health), CanEndByItself: unhealthy > health.GetDamagedShards()})
	}
	for _, text := range unhealthyMembers(s.catalog) {
		list = append(list, problem.Problem{Text: text, CanEndByItself: true})
	}
	for _, p := range problem.Decode(health.GetProblemDetails()) {
		if h.on || p.BlocksRestart {
			list = append(list, p)
		}
	}
	if members := s.catalog.GetMembers(); voters(members) == 2 && len(s.brokers) > 2 {
		joining := len(members) > 2
		list = append(list, problem.Problem{Text: tooFewMembers(2), CanEndByItself: joining})
	}
	return list
}
