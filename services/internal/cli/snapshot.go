package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/backup"
)

func snapshotCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Create, list and delete snapshots of the cluster",
		Long: `A snapshot records the cluster's names, settings and tokens, the positions of groups, and then
the offsets of each shard. It copies no records. Instead, it keeps its records in the bucket
until the snapshot is deleted, even if they are trimmed or their stream is deleted.

"varve restore --snapshot" creates a new cluster from a snapshot, and "varve stream undelete"
recovers one stream. Servers also create snapshots on a schedule: see --snapshot-every and
--snapshot-keep in "varve server --help".`,
		Example: `  varve snapshot create
  varve snapshot list`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(snapshotCreate(r), snapshotList(r), snapshotDescribe(r), asksFirst(snapshotDelete(r)))
	return reportInterruption(cmd)
}

func snapshotCreate(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:         "create",
		Short:       "Create a snapshot and wait until it is complete",
		Long:        "Create a snapshot and wait until it is complete. The wait has no limit unless you give --timeout.",
		Example:     "  varve snapshot create",
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the server may still complete the snapshot; check with \"varve snapshot list\""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx := cmd.Context()
				if cmd.Flags().Changed("timeout") { // The default is too short for a large cluster.
					var cancel context.CancelFunc
					ctx, cancel = r.bounded(ctx)
					defer cancel()
				}
				begun, err := c.CreateSnapshot(ctx)
				if err != nil {
					return err
				}
				s, err := backup.AwaitSnapshot(ctx, c, begun)
				if errors.Is(err, context.DeadlineExceeded) {
					return fmt.Errorf(`snapshot %s is not complete yet, and the server continues it; check with "varve snapshot list": %w`, begun.GetId(), err)
				}
				if err != nil {
					return err
				}
				return r.print(cmd, s, func(w io.Writer) { describeSnapshot(w, s) })
			})
		},
	}
}

func describeSnapshot(w io.Writer, s *sdk.Snapshot) {
	how := "manual"
	if s.GetScheduled() {
		how = "scheduled"
	}
	printLine(w, "%s\t%s\t%s\t%s\t%s\t%s", s.GetId(), s.GetState(), s.GetCreateTime().AsTime().Format(time.RFC3339), how,
		unit.Count(s.GetStreams(), "stream"), unit.Count(s.GetShards(), "shard"))
	if why := s.GetFailure(); why != "" && s.GetState() == "kept" {
		printLine(w, "snapshot %s failed its verification: %s", s.GetId(), why)
	} else if why != "" {
		printLine(w, "snapshot %s failed: %s", s.GetId(), why)
	}
	if s.GetNotAtomic() {
		printLine(w, "snapshot %s is not atomic: it may hold only a part of some transactions, or positions that are ahead of their output", s.GetId())
	}
	if s.GetMissing() > 0 {
		printLine(w, "the newest records of %s may be missing: see \"varve snapshot describe %s\"", unit.Count(s.GetMissing(), "shard"), s.GetId())
	}
}

func snapshotList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the snapshots, oldest first",
		Example: "  varve snapshot list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.Snapshots(cmd.Context(), "")
				if err != nil {
					return err
				}
				if len(all) == 0 && !r.json {
					printLine(cmd.ErrOrStderr(), "varve: there are no snapshots")
				}
				return printMessages(cmd, r, "SNAPSHOT\tSTATE\tCREATED\tKIND\tSTREAMS\tSHARDS", all, describeSnapshot)
			})
		},
	}
}

func snapshotDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "describe ID",
		Short:   "Show a snapshot and the shards whose newest records it may lack",
		Example: "  varve snapshot describe 1-42",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.Snapshots(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, all[0], func(w io.Writer) {
					describeSnapshot(w, all[0])
					for _, m := range all[0].GetMissingShards() {
						printLine(w, "%s\tshard %d\t%s", m.GetStream(), m.GetShard(), m.GetReason())
					}
				})
			})
		},
	}
}

func snapshotDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "delete ID",
		Short:   "Delete a snapshot",
		Long:    `Delete a snapshot. Garbage collection then deletes the objects that only this snapshot kept.`,
		Example: "  varve snapshot delete 1-42",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := confirm(cmd, "this deletes snapshot %s", args[0]); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error { return c.DeleteSnapshot(cmd.Context(), args[0]) })
		},
	}
}

func streamUndelete(r *remote) *cobra.Command {
	var snapshot, as string
	var replace bool
	cmd := &cobra.Command{
		Use:   "undelete [NAMESPACE/]STREAM --snapshot ID",
		Short: "Recover a stream from a snapshot",
		Long: `Recover a stream from a snapshot, with its records, offsets, producers and group positions.
Its queues are paused. The result is a new stream.
If a stream of that name exists, choose another name with --as, or
delete and replace the existing stream with --replace.`,
		Example: `  varve stream undelete logs/app --snapshot 1-42
  varve stream undelete logs/app --snapshot 1-42 --as logs/app-recovered`,
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the stream may be incomplete; run the same command again to finish the recovery"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if snapshot == "" {
				return usage("--snapshot is missing: \"varve snapshot list\" shows the ids")
			}
			if cmd.Flags().Changed("as") && as == "" {
				return usage("--as is empty: give a name, or leave the flag out to use the original one")
			}
			if err := load(cmd, ""); err != nil {
				return err
			}
			if replace {
				if err := confirm(cmd, "--replace deletes the existing stream %s and its records", qualifyStream(cmp.Or(as, args[0]))); err != nil {
					return err
				}
			}
			return r.calls(cmd, func(c *sdk.Client) error {
				stream, as := qualifyStream(args[0]), qualifyStream(as)
				u := &sdk.Undelete{Stream: stream, Snapshot: snapshot, As: as, Replace: replace, RequestId: uuid.NewString()}
				if !replace { // Repeating the command resumes an interrupted copy.
					u.RequestId = uuid.NewSHA1(uuid.NameSpaceURL, []byte("varve undelete "+snapshot+" "+stream+" "+as)).String()
				}
				var bar *progress
				for {
					is, err := c.UndeleteStream(cmd.Context(), u)
					if bar == nil && is.GetTotalBytes() > 0 {
						bar = newProgress(cmd.ErrOrStderr(), "bytes", int64(is.GetTotalBytes()))
						defer bar.end()
					}
					if bar != nil {
						bar.at(int64(is.GetCopiedBytes()))
					}
					if err != nil || is.GetDone() {
						if err == nil {
							err = r.print(cmd, is, func(w io.Writer) {
								printLine(w, "recovered %s from snapshot %s, incarnation %d", cmp.Or(as, stream), snapshot, is.GetIncarnation())
							})
						}
						if err == nil {
							notePausedQueues(cmd, c, cmp.Or(as, stream))
						}
						return err
					}
				}
			})
		},
	}
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "id of the snapshot to recover the stream from")
	cmd.Flags().StringVar(&as, "as", "", "name of the recovered stream, as [NAMESPACE/]STREAM (default: its original name)")
	cmd.Flags().BoolVar(&replace, "replace", false, "delete an existing stream that has the recovered stream's name")
	return reportInterruption(asksFirst(cmd))
}
