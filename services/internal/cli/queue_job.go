package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

const jobPositionHelp = `POSITION is what "varve append --positions" prints, SHARD:OFFSET:INCARNATION:LINEAGE. SHARD:OFFSET
works too, but can name another record after the stream was recreated or restored. In the queue
of a feed, it may be the position of the original record. Name its stream with --source then.`

func formatJobPosition(at sdk.Position) string {
	if at.Unknown {
		return unknownFigure
	}
	return fmt.Sprintf("%d:%d:%d:%d", at.Shard, at.Offset, at.Incarnation, at.Lineage)
}

func parseJobPosition(text string) (_ sdk.Position, err error) {
	var n [4]uint64
	parts := strings.SplitN(text, ":", len(n))
	for i := 0; i < len(parts) && err == nil; i++ {
		n[i], err = strconv.ParseUint(parts[i], 10, 64)
	}
	if err != nil || len(parts)%2 != 0 || n[0] > math.MaxUint32 {
		return sdk.Position{}, usage(`%q is not the position of a job: write SHARD:OFFSET, or what "varve append --positions" prints`, text)
	}
	return sdk.Position{Shard: uint32(n[0]), Offset: n[1], Incarnation: n[2], Lineage: n[3]}, nil
}

func queueJob() *cobra.Command {
	f := &queueFlags{takesJob: true}
	cmd := &cobra.Command{
		Use:   "job [NAMESPACE/]STREAM POSITION --group GROUP",
		Short: "Show the state of one job",
		Long: `Show the state of one job: waiting, delayed, running, retrying, done, dead, cancelled, or removed
if the stream no longer has its record.

` + jobPositionHelp,
		Example: "  varve queue job jobs 0:17 --group workers",
		Args:    cobra.RangeArgs(2, 3),
	}
	f.bindSource(cmd)
	return f.onQueue(cmd, func(_ context.Context, q *sdk.Queue, args []string) error {
		_, err := f.showJob(cmd, args[1], q.From(f.source).Status)
		return err
	})
}

func queueCancel() *cobra.Command {
	f := &queueFlags{takesJob: true}
	cmd := &cobra.Command{
		Use:   "cancel [NAMESPACE/]STREAM POSITION --group GROUP",
		Short: "Cancel a job that is waiting, delayed or retrying",
		Long: `Cancel a job that is waiting, delayed or retrying. If it is too late for that, the command exits 1.
The record stays in the stream, and other queues still deliver it.

` + jobPositionHelp,
		Example: `  job=$(echo remind | varve append jobs --delay 1h --positions)
  varve queue cancel jobs "$job" --group workers`,
		Args:        cobra.RangeArgs(2, 3),
		Annotations: ifInterrupted("the job may have been cancelled; run the command again"),
	}
	f.bindSource(cmd)
	return f.onQueue(cmd, func(_ context.Context, q *sdk.Queue, args []string) error {
		state, err := f.showJob(cmd, args[1], q.From(f.source).Cancel)
		if err == nil && state != sdk.JobCancelled {
			return fmt.Errorf("it is too late to cancel the job: it is %s", state)
		}
		return err
	})
}

func queueRetry() *cobra.Command {
	f := &queueFlags{takesJob: true}
	cmd := &cobra.Command{
		Use:   "retry [NAMESPACE/]STREAM POSITION --group GROUP",
		Short: "Retry a job now that waits after a failure",
		Long: `Retry a job now that is retrying or was postponed. The attempt counts like any other. The command
exits 1 unless the job is waiting or running afterwards. "varve queue jobs" lists the positions.

` + jobPositionHelp,
		Example: "  varve queue retry jobs 0:17 --group workers",
		Args:    cobra.RangeArgs(2, 3),
	}
	f.bindSource(cmd)
	return f.onQueue(cmd, func(_ context.Context, q *sdk.Queue, args []string) error {
		state, err := f.showJob(cmd, args[1], q.From(f.source).RetryNow)
		switch {
		case err != nil, state == sdk.JobWaiting, state == sdk.JobRunning:
			return err
		case state == sdk.JobDead:
			return errors.New("the job is a dead letter: return it to the queue with `varve queue dead redrive`")
		}
		return fmt.Errorf("the job waits for no retry: it is %s", state)
	})
}

func (f *queueFlags) bindSource(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.source, "source", "", "in the queue of a feed, the `stream` whose append has returned the position")
}

// showJob makes a call on one job, and prints the result.
func (f *queueFlags) showJob(cmd *cobra.Command, position string, call func(context.Context, sdk.Position) (sdk.JobStatus, error)) (sdk.JobState, error) {
	at, err := parseJobPosition(position)
	if err != nil {
		return "", err
	}
	s, err := call(cmd.Context(), at)
	if err != nil {
		return "", err
	}
	if f.json {
		return s.State, printJSON(cmd.OutOrStdout(), s)
	}
	return s.State, printText(cmd.OutOrStdout(), func(w io.Writer) {
		printLine(w, "state\t%s", s.State)
		if !s.DueTime.IsZero() {
			printLine(w, "due\t%s", s.DueTime.Local().Format(time.RFC3339))
		}
		if !s.StartTime.IsZero() {
			printLine(w, "started\t%s", s.StartTime.Local().Format(time.RFC3339))
		}
		if s.Failures > 0 {
			printLine(w, "failed attempts\t%d", s.Failures)
		}
		if s.Reason != "" {
			printLine(w, "last reason\t%s", strconv.Quote(s.Reason))
		}
		if s.DeadLetterID != nil {
			printLine(w, "dead letter\t%d", *s.DeadLetterID)
		}
		if s.Redriven {
			printLine(w, "redriven\tyes")
		}
	})
}
