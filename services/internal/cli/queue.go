package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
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
	cmd.AddCommand(queueWork(), queuePush(), queueList(), queueConfigure(), queueDescribe(), queueDelete(), queueDead(), queueJobs(), queueJob(), queueCancel(), queueRetry(),
		queueSwitch("pause", "Stop delivering records; running jobs can finish", (*sdk.Queue).Pause),
		queueSwitch("resume", "Deliver the records of a paused queue again", (*sdk.Queue).Resume))
	return cmd
}

// queueFlags are the flags of every command on one queue.
type queueFlags struct {
	remote
	group    string
	takesIDs bool   // Arguments after the queue are numbers.
	lists    bool   // The action applies the timeout to each page.
	mayAsk   bool   // The server may want a confirmation, and the action then runs again.
	takesJob bool   // The last argument is the position of a job.
	source   string // The stream to which that position belongs, if it is not the queue's.
	all      bool   // The command takes all dead letters.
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
	if f.question != "" || f.mayAsk {
		asksFirst(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, err := f.takeGroup(cmd, args)
		if err == nil && f.takesIDs {
			err = f.checkSelection(args[1:])
		}
		if err == nil && f.question != "" && len(args) == 1 {
			err = confirm(cmd, f.question, f.group, qualifyStream(args[0]))
		}
		if err != nil {
			return err
		}
		run := f.call
		if f.lists {
			run = f.calls
		}
		if f.mayAsk {
			run = f.callAsking
		}
		return run(cmd, func(c *sdk.Client) error {
			return action(cmd.Context(), c.Queue(args[0], f.group), args)
		})
	}
	return reportInterruption(cmd)
}

// takeGroup loads the flags, and finds the queue's name there or after the stream. It returns the other arguments.
func (f *queueFlags) takeGroup(cmd *cobra.Command, args []string) ([]string, error) {
	named := cmd.Flags().Changed("group")
	switch err := load(cmd, ""); {
	case err != nil:
		return nil, err
	case len(args) == 1, f.takesJob && len(args) == 2, f.takesIDs && (f.group != "" || strings.Trim(args[1], "0123456789") == ""):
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

func queueConfigure() *cobra.Command {
	f, settings := &queueFlags{mayAsk: true}, sdk.QueueSettings{}
	cmd := &cobra.Command{
		Use:   "configure [NAMESPACE/]STREAM --group GROUP",
		Short: "Create a queue, or change its settings",
		Long: `Create a queue, or change the settings that are given. A new queue begins at the stream's first
record; "varve group reset" moves it. A worker also creates its queue, but never changes it.`,
		Example:     "  varve queue configure jobs --group workers --lease 2m --max-attempts 20",
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("some shards may still have the old settings; run the command again"),
		PreRunE:     func(cmd *cobra.Command, _ []string) error { return checkQueueSettings(cmd, &settings) },
	}
	bindQueueSettings(cmd, &settings)
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) error {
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

func queueDelete() *cobra.Command {
	f := &queueFlags{question: "this deletes queue %s of %s and its dead letters"}
	cmd := &cobra.Command{
		Use:   "delete [NAMESPACE/]STREAM --group GROUP",
		Short: "Delete a queue and its dead letters",
		Long: `Delete a queue and its dead letters. The stream's records stay. Running workers stop. A worker
that starts later creates a new queue, which begins at the stream's first record.`,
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
