package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/sdk"
)

func queueList() *cobra.Command {
	r, namespace := &remote{}, ""
	cmd := &cobra.Command{
		Use:   "list [[NAMESPACE/]STREAM]",
		Short: "List queues with their backlogs and dead letters",
		Long: `List the queues of a stream. Without one, list those of all streams that you may consume.
No stream is woken.

LEASED counts the running jobs, and RETRYING is a part of DELAYED. OLDEST is the age of the oldest
ready job. The rates cover about a minute. A ~ marks an estimate. The states are:

  paused      "varve queue pause" has stopped the deliveries.
  no workers  Jobs are ready, and the queue has no worker.
  probing     All recent jobs have failed, so the queue delivers few and counts no attempts.
  waiting     Jobs are ready and none is running, but not every broker has reported its workers.
  active      None of these applies.`,
		Example: "  varve queue list\n  varve queue list jobs",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.Flags().Changed("namespace") {
				return usage("--namespace cannot be used with a stream: write NAMESPACE/STREAM")
			}
			return r.calls(cmd, func(c *sdk.Client) (err error) {
				var all []queueSummary
				if len(args) > 0 {
					all, err = r.queuesOf(cmd.Context(), c, qualifyStream(args[0]))
				} else {
					all, err = r.allQueues(cmd.Context(), c, namespace)
				}
				if err != nil && len(all) == 0 {
					return err
				}
				return errors.Join(r.printQueues(cmd, all), err)
			})
		},
	}
	r.bindCall(cmd)
	cmd.Flags().StringVar(&namespace, "namespace", "", "list only the queues of this namespace")
	return reportInterruption(cmd)
}

// queueStreams returns the names of the streams with queues in one namespace, or in all if it is empty.
func (r *remote) queueStreams(ctx context.Context, c *sdk.Client, namespace string) ([]string, error) {
	ctx, timeout, cancel := r.listing(ctx)
	defer cancel()
	namespaces := []string{namespace}
	if namespace == "" {
		namespaces = nil
		for n, err := range paged(timeout, c.Namespaces(ctx, "")) {
			if err != nil {
				return nil, err
			}
			namespaces = append(namespaces, n.GetName())
		}
	}
	var streams []string
	for _, name := range namespaces {
		for stream, err := range paged(timeout, c.QueueStreams(ctx, name, "")) {
			if err != nil {
				return nil, err
			}
			streams = append(streams, stream)
		}
	}
	return streams, nil
}

// maxUnreadable is the number of failed streams after which a list of all queues gives up.
const maxUnreadable = 16

// allQueues returns the queues of the streams that answer, and an error for each of the others.
func (r *remote) allQueues(ctx context.Context, c *sdk.Client, namespace string) ([]queueSummary, error) {
	streams, err := r.queueStreams(ctx, c, namespace)
	if err != nil {
		return nil, err
	}
	found, failed := make([][]queueSummary, len(streams)), make([]error, len(streams))
	var failures atomic.Int32
	var calls errgroup.Group
	calls.SetLimit(16)
	for i, stream := range streams {
		calls.Go(func() (err error) {
			if failures.Load() >= maxUnreadable {
				return errors.New("too many streams failed, so the remaining ones were not asked")
			}
			found[i], err = r.queuesOf(ctx, c, stream)
			if err != nil && !errors.Is(err, sdk.ErrDenied) && !errors.Is(err, sdk.ErrNotFound) && !errors.Is(err, sdk.ErrStreamDeleted) {
				failed[i] = fmt.Errorf("listing the queues of %s: %w", stream, err)
				failures.Add(1)
			}
			return nil
		})
	}
	err = calls.Wait()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return slices.Concat(found...), errors.Join(append(failed, err)...)
}

func (r *remote) queuesOf(ctx context.Context, c *sdk.Client, stream string) (all []queueSummary, _ error) {
	ctx, cancel := r.bounded(ctx)
	defer cancel()
	names, err := c.Queues(ctx, stream)
	for _, name := range names {
		d, err := c.Queue(stream, name).Describe(ctx)
		if errors.Is(err, sdk.ErrNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		all = append(all, summarizeQueue(stream, name, d))
	}
	return all, err
}

func (r *remote) printQueues(cmd *cobra.Command, all []queueSummary) (err error) {
	if r.json {
		for i := 0; i < len(all) && err == nil; i++ {
			err = printJSON(cmd.OutOrStdout(), all[i])
		}
		return err
	}
	if len(all) == 0 {
		printLine(cmd.ErrOrStderr(), "varve: there are no queues")
		return nil
	}
	estimate := map[bool]string{true: "~"}
	return printText(cmd.OutOrStdout(), func(w io.Writer) {
		printLine(w, "STREAM\tQUEUE\tBACKLOG\tLEASED\tDELAYED\tDEAD\tSTATE\tREADY\tRETRYING\tOLDEST\tWORKERS\tDONE/S\tFAILED/S")
		for _, q := range all {
			state, a := q.State, q.Activity
			activity := fmt.Sprintf("%s%d\t%.2f\t%.2f", estimate[a.Partial], a.Workers, a.DoneRate, a.FailedRate)
			if q.Ordered {
				state += ", ordered"
			}
			printLine(w, "%s\t%s\t%d\t%d\t%d\t%d\t%s\t%s%d\t%d\t%s\t%s", q.Stream, q.Group, q.Backlog, q.Leased, q.Delayed, q.DeadLetters, state,
				estimate[q.Estimated], q.Ready, q.Retrying, q.oldestAge(), styled(activity))
		}
	})
}
