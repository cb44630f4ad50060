package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/run"
)

func snapshotCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take, list and delete snapshots of the whole cluster",
		Long: `A snapshot is the whole cluster at one moment: names, settings, tokens, and where each
shard stood. It copies no records, it keeps those that the bucket has: also what is trimmed
or deleted later, until the snapshot is deleted. "varve restore --snapshot" makes a new
cluster of one, "varve stream undelete" takes a single stream out of it.

Servers take one every --snapshot-every, and keep --snapshot-keep of those.`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(snapshotCreate(r), snapshotList(r), snapshotDescribe(r), snapshotDelete(r))
	return cmd
}

// look is how often long work on a server is asked how far it is.
const look = 200 * time.Millisecond

func snapshotCreate(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "create", Short: "Take a snapshot, and wait for it", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx := cmd.Context()
				s, err := c.CreateSnapshot(ctx)
				for err == nil && s.GetState() == string(catalog.SnapshotTaking) {
					if run.Sleep(ctx, look); ctx.Err() != nil {
						return fmt.Errorf("snapshot %s goes on: %w", s.GetId(), context.Cause(ctx))
					}
					var now []*sdk.Snapshot
					if now, err = c.Snapshots(ctx, s.GetId()); err == nil {
						s = now[0]
					}
				}
				if err == nil && s.GetState() != string(catalog.SnapshotKept) {
					err = fmt.Errorf("snapshot %s failed: the log of the server says why", s.GetId())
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
	how := "taken by hand"
	if s.GetScheduled() {
		how = "scheduled"
	}
	fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d streams\t%d shards\n", s.GetId(), s.GetState(), s.GetCreateTime().AsTime().Format(time.RFC3339), how, s.GetStreams(), s.GetShards())
	if s.GetMissing() > 0 {
		fmt.Fprintf(w, "%d shards may lack their newest records: `varve snapshot describe %s` says which\n", s.GetMissing(), s.GetId())
	}
}

func snapshotList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the snapshots, oldest first", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.Snapshots(cmd.Context(), "")
				for _, s := range all {
					if err == nil {
						err = r.print(cmd, s, func(w io.Writer) { describeSnapshot(w, s) })
					}
				}
				return err
			})
		},
	}
}

func snapshotDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "describe ID", Short: "Show a snapshot, and which shards may lack their newest records", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.Snapshots(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, all[0], func(w io.Writer) {
					describeSnapshot(w, all[0])
					for _, m := range all[0].GetMissingShards() {
						fmt.Fprintf(w, "%s\tshard %d\t%s\n", m.GetStream(), m.GetShard(), m.GetReason())
					}
				})
			})
		},
	}
}

func snapshotDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "delete ID", Short: "Delete a snapshot, and soon what only it kept", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error { return c.DeleteSnapshot(cmd.Context(), args[0]) })
		},
	}
}

func streamUndelete(r *remote) *cobra.Command {
	var snapshot, as string
	var replace, yes bool
	cmd := &cobra.Command{
		Use: "undelete NAMESPACE/STREAM --snapshot ID", Short: "Bring a stream back as a snapshot has it",
		Long: `Bring a stream back as a snapshot has it: records, offsets, producers and the positions
of groups. It is a new stream, a copy, also where the old one still lives: give it another
name with --as, or put it in the old one's place with --replace.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if snapshot == "" {
				return usage("--snapshot is missing: `varve snapshot list` shows them")
			}
			if replace && !yes {
				return usage("--replace deletes the stream that has the name now: say --yes if that is what you want")
			}
			return r.calls(cmd, func(c *sdk.Client) error {
				u := &sdk.Undelete{Stream: args[0], Snapshot: snapshot, As: as, Replace: replace, RequestId: uuid.NewString()}
				if !replace { // the same command again goes on with a copy that was interrupted
					u.RequestId = uuid.NewSHA1(uuid.NameSpaceURL, []byte("varve undelete "+snapshot+" "+args[0]+" "+as)).String()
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
							err = r.print(cmd, is, func(w io.Writer) { fmt.Fprintf(w, "%s is back, incarnation %d\n", args[0], is.GetIncarnation()) })
						}
						return err
					}
				}
			})
		},
	}
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "id of the snapshot")
	cmd.Flags().StringVar(&as, "as", "", "NAMESPACE/STREAM of the copy (default: the old name)")
	cmd.Flags().BoolVar(&replace, "replace", false, "delete the stream that has that name now")
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, delete it")
	return cmd
}
