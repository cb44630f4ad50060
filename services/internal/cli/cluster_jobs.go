package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func clusterJobs(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:   "jobs [JOB]",
		Short: "Show the background jobs of all brokers, and which are failing or stalled",
		Long: `Show the background jobs of all brokers, and which are failing or stalled.

Each job has one row, with the sums of all brokers and the oldest of their last successes.
WAITING says for how long a job has had work and no success. It is failing on a broker if its
last attempt there failed and it still has work, and stalled if it has waited too long. The
errors of such jobs follow the table. With the name of a job, each broker has one row, and
errors are shown also if the job has succeeded since.

The counts are since the start of each broker. A broker that does not report is named. The
exit code does not depend on the states. --json prints one line for each broker.`,
		Example: `  varve cluster jobs
  varve cluster jobs archive
  varve cluster jobs --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				brokers, err := c.BackgroundJobs(cmd.Context())
				if err != nil {
					return err
				}
				show := printAllJobs
				if len(args) == 1 {
					if err := keepOnlyJob(brokers, args[0]); err != nil {
						return err
					}
					show = printOneJob
				}
				if r.json {
					return printMessages(cmd, r, "", brokers, nil)
				}
				out := cmd.OutOrStdout()
				return printText(out, func(w io.Writer) { show(w, colors(out), brokers) })
			})
		},
	}
}

// keepOnlyJob removes all other jobs from the reports. It fails if every broker has reported and none has the job.
func keepOnlyJob(brokers []*sdk.BrokerJobs, name string) error {
	mayExist := false
	for _, b := range brokers {
		b.Jobs = slices.DeleteFunc(b.Jobs, func(j *sdk.BackgroundJob) bool { return j.GetName() != name })
		if len(b.Jobs) > 0 || !hasReported(b) {
			mayExist = true
		}
	}
	if !mayExist {
		return fmt.Errorf(`no broker has run a job named %q: "varve cluster jobs" lists the jobs`, name)
	}
	return nil
}

func hasReported(b *sdk.BrokerJobs) bool {
	return b.GetState() == varvev1.BrokerJobsState_BROKER_JOBS_STATE_REPORTED
}

// jobOnBroker is the status of a job on one broker.
type jobOnBroker struct {
	*sdk.BackgroundJob
	broker   string
	reported time.Time // By the broker's clock, so that ages do not depend on the clock of this machine.
}

// groupByJob returns the statuses of each job, sorted by the job's name.
func groupByJob(brokers []*sdk.BrokerJobs) (jobs [][]jobOnBroker) {
	byName := map[string][]jobOnBroker{}
	for _, b := range brokers {
		for _, j := range b.GetJobs() {
			status := jobOnBroker{BackgroundJob: j, broker: b.GetBroker(), reported: b.GetReportTime().AsTime()}
			byName[j.GetName()] = append(byName[j.GetName()], status)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		jobs = append(jobs, byName[name])
	}
	return jobs
}

func (j jobOnBroker) age(t *timestamppb.Timestamp) time.Duration {
	return max(j.reported.Sub(t.AsTime()), 0)
}

func (j jobOnBroker) ago(t *timestamppb.Timestamp) string {
	if t == nil {
		return "never"
	}
	return wholeSeconds(j.age(t)) + " ago"
}

func wholeSeconds(d time.Duration) string { return unit.RoundDuration(d.Truncate(time.Second)) }

// printAllJobs prints one row for each job, and then what is wrong on each broker.
func printAllJobs(w io.Writer, p palette, brokers []*sdk.BrokerJobs) {
	jobs := groupByJob(brokers)
	if len(jobs) > 0 {
		printLine(w, "JOB\tBROKERS\tOLDEST SUCCESS\tSUCCESSES\tFAILURES\tRUNNING\tBACKLOG\tSTATE")
	}
	var problems []styled
	for _, statuses := range jobs {
		var successes, failures, running, backlog uint64
		for _, j := range statuses {
			successes += j.GetSuccesses()
			failures += j.GetFailures()
			running += j.GetRunning()
			backlog += j.GetBacklog()
			if j.GetStalled() || j.GetFailing() {
				problems = append(problems, describeJobProblem(j))
			}
		}
		printLine(w, "%s\t%d\t%s\t%d\t%d\t%d\t%d\t%s",
			statuses[0].GetName(), len(statuses), oldestSuccess(statuses), successes, failures, running, backlog, describeJobStates(p, statuses))
	}
	if len(jobs) > 0 {
		printLine(w, "")
	}
	printJobNotes(w, p, problems, brokers)
}

// printOneJob prints one row for each broker that has the only job of the reports, and then the last errors.
func printOneJob(w io.Writer, p palette, brokers []*sdk.BrokerJobs) {
	var problems []styled
	for _, statuses := range groupByJob(brokers) {
		printLine(w, "BROKER\tLAST SUCCESS\tLAST FAILURE\tSUCCESSES\tFAILURES\tRUNNING\tBACKLOG\tWAITING\tSTATE")
		for _, j := range statuses {
			printLine(w, "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%s\t%s",
				j.broker, j.ago(j.GetLastSuccessTime()), j.ago(j.GetLastFailureTime()), j.GetSuccesses(), j.GetFailures(),
				j.GetRunning(), j.GetBacklog(), wholeSeconds(j.GetWaiting().AsDuration()), describeJobState(p, j))
			if j.GetStalled() || j.GetFailures() > 0 {
				problems = append(problems, describeJobProblem(j))
			}
		}
		printLine(w, "")
	}
	printJobNotes(w, p, problems, brokers)
}

// printJobNotes prints the lines below a table: the problems, and which brokers have reported.
func printJobNotes(w io.Writer, p palette, problems []styled, brokers []*sdk.BrokerJobs) {
	for _, problem := range problems {
		printLine(w, "%s", problem)
	}
	reported := 0
	for _, b := range brokers {
		if hasReported(b) {
			reported++
			continue
		}
		text := fmt.Sprintf("the jobs of broker %s are unknown: %s", b.GetBroker(), b.GetUnknown())
		printLine(w, "%s", styled(p.yellow(escape(text))))
	}
	printLine(w, "%d of %s reported", reported, unit.Count(len(brokers), "broker"))
}

// oldestSuccess describes the oldest of the brokers' last successes. A broker without a success is left out
// while the job has no problem there, because many jobs have no work on some brokers.
func oldestSuccess(statuses []jobOnBroker) string {
	var ages []time.Duration
	for _, j := range statuses {
		if success := j.GetLastSuccessTime(); success != nil {
			ages = append(ages, j.age(success))
		} else if j.GetStalled() || j.GetFailing() {
			return "never"
		}
	}
	if len(ages) == 0 {
		return "never"
	}
	return wholeSeconds(slices.Max(ages)) + " ago"
}

func describeJobState(p palette, j jobOnBroker) styled {
	switch {
	case j.GetStalled():
		return styled(p.red("stalled"))
	case j.GetFailing():
		return styled(p.yellow("failing"))
	}
	return "ok"
}

// describeJobStates names the brokers on which a job is stalled or failing.
func describeJobStates(p palette, statuses []jobOnBroker) styled {
	var stalled, failing, parts []string
	for _, j := range statuses {
		switch {
		case j.GetStalled():
			stalled = append(stalled, escape(j.broker))
		case j.GetFailing():
			failing = append(failing, escape(j.broker))
		}
	}
	if len(stalled) > 0 {
		parts = append(parts, p.red("stalled on "+strings.Join(stalled, ", ")))
	}
	if len(failing) > 0 {
		parts = append(parts, p.yellow("failing on "+strings.Join(failing, ", ")))
	}
	if len(parts) == 0 {
		return "ok"
	}
	return styled(strings.Join(parts, "; "))
}

// describeJobProblem describes a job that is stalled or has failed on one line.
func describeJobProblem(j jobOnBroker) styled {
	var parts []string
	if j.GetStalled() {
		parts = append(parts, "no success for "+wholeSeconds(j.GetWaiting().AsDuration()))
	}
	if j.GetFailures() > 0 {
		parts = append(parts, fmt.Sprintf("last failure %s: %s", j.ago(j.GetLastFailureTime()), j.GetLastError()))
	}
	return styled(escape(fmt.Sprintf("%s on %s: %s", j.GetName(), j.broker, strings.Join(parts, "; "))))
}
