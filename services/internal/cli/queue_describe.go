package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func queueDescribe() *cobra.Command {
	f := &queueFlags{}
	cmd := &cobra.Command{
		Use:     "describe [NAMESPACE/]STREAM --group GROUP",
		Short:   "Show a queue's settings, jobs, workers or push, and dead letters",
		Example: "  varve queue describe jobs --group workers",
		Args:    cobra.RangeArgs(1, 2),
	}
	return f.onQueue(cmd, func(_ context.Context, q *sdk.Queue, args []string) error { return f.describe(cmd, q, args[0]) })
}

func (f *queueFlags) describe(cmd *cobra.Command, q *sdk.Queue, stream string) error {
	d, err := q.Describe(cmd.Context())
	if err != nil {
		return err
	}
	var push *varvev1.DescribePushResponse
	if d.GetHasPush() {
		if push, err = q.DescribePush(cmd.Context()); err != nil && !errors.Is(err, sdk.ErrNotFound) {
			return err
		}
	}
	if push != nil && f.json {
		object := jsonObject{}
		if err := object.merge(d, push); err != nil {
			return err
		}
		return printJSON(cmd.OutOrStdout(), object)
	}
	return f.print(cmd, d, func(w io.Writer) {
		s := d.GetSettings()
		printLine(w, "queue\t%s on %s", f.group, qualifyStream(stream))
		printLine(w, "settings\tlease %s, at most %s, at most %d unfinished records in each shard",
			unit.Duration(s.GetLease().AsDuration()), unit.Count(s.GetMaxAttempts(), "attempt"), s.GetMaxUnfinished())
		if s.GetJobTimeout() != nil {
			printLine(w, "job timeout\t%s", unit.Duration(s.GetJobTimeout().AsDuration()))
		}
		if s.GetOrdered() {
			printLine(w, "order\tby key")
		}
		if s.GetFilter() != "" {
			printLine(w, "filter\t%s", s.GetFilter())
		}
		if s.GetExpireJobs() {
			printLine(w, "expire jobs\tyes; retention, compaction and the stream's expiry remove unfinished jobs")
		}
		if s.GetPausedByUndelete() {
			printLine(w, "paused\tby an undelete; after `varve queue resume %s`, jobs that were finished after the snapshot run again", queueArguments(stream, f.group))
		}
		describePolicy(w, d)
		describePush(w, push, queueArguments(stream, f.group))
		for _, warning := range push.GetWarnings() {
			printLine(w, "warning\t%s", warning)
		}
		describeJobs(w, summarizeQueue(stream, f.group, d))
		describeActivity(w, d.GetActivity())
		for _, shard := range d.GetShards() {
			printLine(w, "shard %d\tposition %d, %s", shard.GetShard(), shard.GetPosition(), describeBacklog(shard))
		}
		if d.GetRedriven().GetBacklog() > 0 {
			printLine(w, "redriven\t%s", describeBacklog(d.GetRedriven()))
		}
		printLine(w, "dead letters\t%d", d.GetDeadLetters())
		for _, hold := range d.GetHolds() {
			printLine(w, "hold\t%s", hold)
		}
	})
}

func describePolicy(w io.Writer, d *varvev1.DescribeQueueResponse) {
	s := d.GetSettings()
	if s.GetRetryDelay() != nil {
		printLine(w, "back-off\t%s", unit.Duration(s.GetRetryDelay().AsDuration()))
	}
	if s.GetMaxRetryDelay() != nil {
		printLine(w, "longest back-off\t%s", unit.Duration(s.GetMaxRetryDelay().AsDuration()))
	}
	if rate := jobRate(s.GetRateLimit()); rate > 0 {
		printLine(w, "rate limit\t%s", rate.String())
	}
	if d.GetOutageGrace() != nil {
		printLine(w, "outage grace\t%s", unit.Duration(d.GetOutageGrace().AsDuration()))
	}
}

func describeJobs(w io.Writer, q queueSummary) {
	printLine(w, "state\t%s", q.State)
	if !q.ProbingUntil.IsZero() {
		printLine(w, "probing\tall recent jobs have failed; no attempts count until one succeeds, or until %s", q.ProbingUntil.Local().Format(time.RFC3339))
	}
	printLine(w, "jobs\t%d ready, %d running, %d delayed, of which %d retrying", q.Ready, q.Leased, q.Delayed, q.Retrying)
	if q.Blocked > 0 {
		printLine(w, "blocked\t%d behind an earlier job with the same key", q.Blocked)
	}
	if q.Retrying > 0 {
		printLine(w, "\t`varve queue jobs` lists them, with their errors and the jobs that wait for them")
	}
	if q.Estimated {
		printLine(w, "estimated\ta part of the backlog has not been read yet, and counts as ready")
	}
	if !q.OldestReadyTime.IsZero() {
		printLine(w, "oldest ready job\t%s", q.oldestAge())
	}
}

func describeActivity(w io.Writer, a *varvev1.QueueActivity) {
	const mostNames = 10
	workers := fmt.Sprint(a.GetWorkers())
	if names := a.GetWorkerNames(); len(names) > mostNames {
		workers += " (" + strings.Join(names[:mostNames], ", ") + ", ...)"
	} else if len(names) > 0 {
		workers += " (" + strings.Join(names, ", ") + ")"
	}
	if a.GetPartial() {
		workers += "; some brokers did not answer, so the workers and rates may be too low"
	}
	printLine(w, "workers\t%s", workers)
	printLine(w, "rates\t%.2f/s delivered, %.2f/s done, %.2f/s failed", a.GetDeliveredRate(), a.GetDoneRate(), a.GetFailedRate())
}

func describeBacklog(s *varvev1.QueueShard) string {
	text := fmt.Sprintf("backlog %d (%d leased, %d delayed)", s.GetBacklog(), s.GetLeased(), s.GetDelayed())
	if s.GetScheduled() > 0 {
		text += "; the next scheduled record is due at " + s.GetNextDueTime().AsTime().Local().Format(time.RFC3339)
	}
	if n := s.GetDying(); n > 0 {
		text += fmt.Sprintf("; %d not stored as dead letters yet", n)
	}
	if n := s.GetRemoved(); n > 0 {
		text += fmt.Sprintf("; %d trimmed or compacted before they were finished", n)
	}
	if s.GetLowOnSpace() {
		text += "; delivery waits because the shard has little space left for the state of its groups and queues: finish some records, or delete groups that are not used"
	} else if s.GetAtLimit() {
		text += "; delivery waits at the limit of unfinished records: finish some, or raise --max-unfinished"
	}
	return text
}
