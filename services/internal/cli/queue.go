package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func queueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Work on queues, and manage them and their dead letters",
		Long: `A queue is a group that hands single records of a stream to any number of workers. A record
is delivered until a worker acknowledges it. A record that keeps failing becomes a dead letter.`,
		Example: `  varve queue work jobs --group workers --exec ./handle-job
  varve queue dead list jobs --group workers`,
		RunE: needVerb,
	}
	cmd.AddCommand(queueWork(), queueList(), queueConfigure(), queueDescribe(), queueDelete(), queueDead(),
		queueSwitch("pause", "Stop delivering records; running jobs can finish", (*sdk.Queue).Pause),
		queueSwitch("resume", "Deliver the records of a paused queue again", (*sdk.Queue).Resume))
	return cmd
}

// queueFlags are the flags of every command on one queue.
type queueFlags struct {
	remote
	group    string
	takesIDs bool   // Arguments after the queue are numbers.
	question string // What to confirm, with the queue and its stream as arguments, unless there are ids.
}

func (f *queueFlags) bindGroup(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.group, "group", "", "name of the queue, unless it follows the stream as an argument")
}

// onQueue completes a command that makes a few calls on the queue that its first argument and
// --group name.
func (f *queueFlags) onQueue(cmd *cobra.Command, action func(ctx context.Context, q *sdk.Queue, args []string) error) *cobra.Command {
	f.bindCall(cmd)
	f.bindGroup(cmd)
	if f.question != "" {
		asksFirst(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, err := f.takeGroup(cmd, args)
		if err == nil && f.question != "" && len(args) == 1 {
			err = confirm(cmd, f.question, f.group, qualifyStream(args[0]))
		}
		if err != nil {
			return err
		}
		return f.call(cmd, func(c *sdk.Client) error { return action(cmd.Context(), c.Queue(args[0], f.group), args) })
	}
	return reportInterruption(cmd)
}

// takeGroup loads the flags, and finds the queue's name there or after the stream. It returns the other arguments.
func (f *queueFlags) takeGroup(cmd *cobra.Command, args []string) ([]string, error) {
	named := cmd.Flags().Changed("group")
	switch err := load(cmd, ""); {
	case err != nil:
		return nil, err
	case len(args) == 1, f.takesIDs && (f.group != "" || strings.Trim(args[1], "0123456789") == ""):
	case named:
		return nil, usage("name the queue once, either after the stream or with --group")
	default:
		if err := cmd.Flags().Set("group", args[1]); err != nil {
			return nil, err
		}
		args = slices.Concat(args[:1], args[2:])
	}
	if f.group == "" {
		return nil, usage("--group is missing: name the queue; \"varve queue list %s\" lists the stream's queues", args[0])
	}
	return args, nil
}

func bindQueueSettings(cmd *cobra.Command, s *sdk.QueueSettings) {
	flags := cmd.Flags()
	flags.DurationVar(&s.Lease, "lease", 0, "set how long the queue waits for a silent worker before it delivers the record again, 100ms to 12h (30s in a new queue)")
	flags.IntVar(&s.MaxAttempts, "max-attempts", 0, "set the number of failed attempts after which a record becomes a dead letter, 1 to 1000 (5 in a new queue)")
	flags.IntVar(&s.MaxUnfinished, "max-unfinished", 0, "set the most records of a shard that are delivered and not finished, 1 to 100000 (10000 in a new queue)")
	flags.DurationVar(&s.JobTimeout, "job-timeout", 0, "set the longest time for one attempt, 100ms to 7d; 0 removes the limit (none in a new queue)")
	flags.BoolVar(&s.Ordered, "ordered", false, "run the jobs of each key one at a time and in order; --ordered=false turns this off")
}

// checkQueueSettings refuses a value that the server would take for "unchanged", and translates those
// that turn a setting off.
func checkQueueSettings(cmd *cobra.Command, s *sdk.QueueSettings) error {
	if s.JobTimeout < 0 {
		return usage("--job-timeout must not be negative")
	}
	if cmd.Flags().Changed("job-timeout") && s.JobTimeout == 0 {
		s.JobTimeout = -1
	}
	s.Unordered = cmd.Flags().Changed("ordered") && !s.Ordered
	for i, positive := range []bool{s.Lease > 0, s.MaxAttempts > 0, s.MaxUnfinished > 0} {
		if name := []string{"lease", "max-attempts", "max-unfinished"}[i]; cmd.Flags().Changed(name) && !positive {
			return usage("--%s must be greater than 0", name)
		}
	}
	return nil
}

func queueConfigure() *cobra.Command {
	f, settings := &queueFlags{}, sdk.QueueSettings{}
	cmd := &cobra.Command{
		Use:   "configure [NAMESPACE/]STREAM --group GROUP",
		Short: "Create a queue, or change its settings",
		Long: `Create a queue, or change the settings that are given. A new queue begins at the stream's first
record; "varve group reset" moves it. A worker also creates its queue, with the default settings.`,
		Example:     "  varve queue configure jobs --group workers --lease 2m --max-attempts 10",
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("some shards may still have the old settings; run the command again"),
	}
	bindQueueSettings(cmd, &settings)
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) error {
		if err := checkQueueSettings(cmd, &settings); err != nil {
			return err
		}
		if _, err := q.Configure(ctx, settings); err != nil {
			return err
		}
		return f.describe(cmd, q, args[0])
	})
}

func queueSwitch(verb, short string, change func(*sdk.Queue, context.Context) error) *cobra.Command {
	f := &queueFlags{}
	cmd := &cobra.Command{
		Use:         verb + " [NAMESPACE/]STREAM --group GROUP",
		Short:       short,
		Example:     "  varve queue " + verb + " jobs --group workers",
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("some shards may be unchanged; run the command again"),
	}
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) error {
		if err := change(q, ctx); err != nil {
			return err
		}
		return f.result(cmd, map[string]any{"group": f.group, "paused": verb == "pause"}, verb+"d queue", f.group, "of", qualifyStream(args[0]))
	})
}

func queueDescribe() *cobra.Command {
	f := &queueFlags{}
	cmd := &cobra.Command{
		Use:     "describe [NAMESPACE/]STREAM --group GROUP",
		Short:   "Show a queue's settings, backlog and dead letters",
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
		if s.GetPaused() {
			printLine(w, "state\tpaused")
		}
		for _, shard := range d.GetShards() {
			printLine(w, "shard %d\tposition %d, %s", shard.GetShard(), shard.GetPosition(), describeBacklog(shard))
		}
		if d.GetRedriven().GetBacklog() > 0 {
			printLine(w, "redriven\t%s", describeBacklog(d.GetRedriven()))
		}
		printLine(w, "dead letters\t%d", d.GetDeadLetters())
	})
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

func queueDelete() *cobra.Command {
	f := &queueFlags{question: "Delete queue %s of %s and its dead letters"}
	cmd := &cobra.Command{
		Use:   "delete [NAMESPACE/]STREAM --group GROUP",
		Short: "Delete a queue and its dead letters",
		Long: `Delete a queue and its dead letters. The stream's records stay. Stop the workers first: they
would create the queue again, and process the stream from its first record.`,
		Example:     "  varve queue delete jobs --group workers",
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("the queue may remain in some shards; run the command again"),
	}
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) error {
		if err := q.Delete(ctx); err != nil {
			return err
		}
		return f.result(cmd, map[string]any{"group": f.group}, "deleted queue", f.group, "of", qualifyStream(args[0]))
	})
}

// result prints the outcome of a change, as JSON or as words.
func (f *queueFlags) result(cmd *cobra.Command, value map[string]any, words ...string) error {
	if f.json {
		return printJSON(cmd.OutOrStdout(), value)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), escape(strings.Join(words, " ")))
	return err
}
