package cli

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	oldVersionsWarning = "the bucket keeps old versions of deleted objects, and these still hold the stream's records; " +
		"remove them with a lifecycle rule that expires noncurrent versions, or by hand"
	unsafeNote = "not yet safe against a restore: the bucket is unreachable, and the server keeps trying to record the delete there"
)

// rmCommand is "stream delete" at the top level.
func rmCommand() *cobra.Command {
	r := &remote{}
	cmd := streamDelete(r)
	cmd.Use, cmd.Short = "rm [NAMESPACE/]STREAM", `Delete a stream; the same as "stream delete"`
	cmd.Example = strings.ReplaceAll(cmd.Example, "stream delete", "rm")
	r.bindCall(cmd)
	return cmd
}

type deleteFlags struct {
	*remote
	purge, prefix, dryRun bool
	incarnation           uint64
}

func streamDelete(r *remote) *cobra.Command {
	f := &deleteFlags{remote: r}
	cmd := &cobra.Command{
		Use: "delete [NAMESPACE/]STREAM", Short: "Delete a stream and all its records", Args: cobra.ExactArgs(1),
		Example: "  varve stream delete orders --yes\n  varve stream delete app/users/ada/ --prefix --purge --dry-run",
		Long: `Delete a stream and all its records, with the unfinished jobs and dead letters of its queues.

Its objects are deleted from the bucket in the background, except those that snapshots keep.
With --purge those are deleted too. The records are erased from the brokers' disks within a
minute on every running broker, and within a minute of its start on one that was down.
A bucket with versioning keeps deleted objects as old versions; --purge warns of that if the
server is permitted to read the bucket's versioning state.

Copies in feeds stay until their retention removes them. After --purge, no reader gets them, and
they are erased within a day. Earlier snapshots keep their bytes, but never show them again.

The delete takes effect at once. The command fails until the bucket has recorded it, so that no
restore undoes a delete that has succeeded. It can be repeated.

With --prefix, the argument is the beginning of the names. It ends in a slash, as in app/users/ada/,
or in a *, as in 'app/tmp-*'. --purge then includes the names that are deleted already.`,
		RunE: f.run,
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.purge, "purge", false, "also delete, permanently, the records that snapshots keep; works on a stream that is already deleted")
	flags.Uint64Var(&f.incarnation, "incarnation", 0, "delete the stream only if it has this incarnation, and not a later stream of the same name")
	flags.BoolVar(&f.prefix, "prefix", false, "delete every stream whose name begins with the argument, which must include the namespace")
	flags.BoolVar(&f.dryRun, "dry-run", false, "with --prefix, only list what would be deleted")
	return asksFirst(cmd)
}

func (f *deleteFlags) run(cmd *cobra.Command, args []string) error {
	switch {
	case f.dryRun && !f.prefix:
		return usage("--dry-run needs --prefix")
	case f.prefix && cmd.Flags().Changed("incarnation"):
		return usage("--incarnation names one stream, so it cannot be combined with --prefix")
	case !f.prefix && (strings.HasSuffix(args[0], "/") || strings.HasSuffix(args[0], "*")):
		return usage("%q is not the name of a stream: add --prefix to delete the streams that begin with it", args[0])
	}
	return f.calls(cmd, func(c *sdk.Client) error {
		if err := f.confirm(cmd, c, args[0]); err != nil {
			return err
		}
		if f.prefix {
			return f.deleteAll(cmd, c, args[0])
		}
		return f.deleteOne(cmd, c, args[0])
	})
}

func (f *deleteFlags) confirm(cmd *cobra.Command, c *sdk.Client, name string) error {
	if f.dryRun || flagValue(cmd, "yes") == "true" {
		return nil
	}
	snapshots := "except those that snapshots keep"
	if f.purge {
		snapshots = "also those that snapshots keep"
	}
	if f.prefix {
		prefix := strings.TrimSuffix(name, "*")
		jobs := lostJobs(cmd.Context(), func(ctx context.Context, l *queueLoss) error { return l.addPrefix(ctx, f.remote, c, prefix) })
		return confirm(cmd, "this deletes every stream whose name begins with %s (--dry-run lists them) and their records, %s%s", prefix, snapshots, jobs)
	}
	jobs := lostJobs(cmd.Context(), func(ctx context.Context, l *queueLoss) error {
		return l.addStream(ctx, f.remote, c, qualifyStream(name))
	})
	return confirm(cmd, "this deletes %s and all its records, %s%s", name, snapshots, jobs)
}

func (f *deleteFlags) deleteOne(cmd *cobra.Command, c *sdk.Client, name string) error {
	do := c.DeleteStream
	if f.purge {
		do = c.PurgeStream
	}
	ctx, cancel := f.bounded(cmd.Context())
	defer cancel()
	d, err := do(ctx, name, f.incarnation)
	if err != nil {
		return err
	}
	m := &varvev1.DeleteStreamResponse{
		Incarnation: d.Incarnation, Safe: d.Safe, OldVersionsKept: d.OldVersionsKept, Feeds: d.Feeds(), DeadLettersPending: d.DeadLettersPending,
		UndeletedCopies: d.UndeletedCopies(),
	}
	if !d.CopiesGoneTime.IsZero() {
		m.CopiesGoneTime = timestamppb.New(d.CopiesGoneTime)
	}
	f.warnOfRemains(cmd.ErrOrStderr(), m)
	return f.print(cmd, m, func(w io.Writer) {
		printLine(w, "deleted %s, incarnation %d", name, d.Incarnation)
		if !d.Safe {
			printLine(w, unsafeNote)
		}
	})
}

// deleteAll applies the timeout to each page, and prints the streams as they are deleted.
func (f *deleteFlags) deleteAll(cmd *cobra.Command, c *sdk.Client, prefix string) error {
	ctx, timeout, cancel := f.listing(cmd.Context())
	defer cancel()
	o := sdk.DeleteStreamsOptions{Purge: f.purge, DryRun: f.dryRun}
	o.Progress = func(streams []*varvev1.DeletedStream) {
		timeout.timer.Stop()
		defer timeout.timer.Reset(timeout.limit)
		for i := 0; i < len(streams) && !f.json; i++ {
			printLine(cmd.OutOrStdout(), "%s %s, incarnation %d%s", f.verb(), streams[i].GetName(), streams[i].GetIncarnation(), deletedBefore(streams[i]))
		}
	}
	timeout.timer.Reset(timeout.limit)
	d, err := c.DeleteStreams(ctx, prefix, o)
	if err != nil {
		if !f.dryRun && sdk.AppliedOf(err) != sdk.AppliedNo {
			warnf(cmd.ErrOrStderr(), "more streams may be deleted than were listed: run the command again, and see `varve cluster status` if it keeps failing")
		}
		return err
	}
	if len(d.GetStreams()) == 0 {
		warnf(cmd.ErrOrStderr(), "no stream is left that begins with %s: if you expected some, check the prefix", prefix)
	}
	f.warnOfRemains(cmd.ErrOrStderr(), d)
	return f.print(cmd, d, func(w io.Writer) {
		printLine(w, "%s %s", f.verb(), unit.Count(len(d.GetStreams()), "stream"))
		if !d.GetSafe() {
			printLine(w, unsafeNote)
		}
	})
}

func (f *deleteFlags) verb() string {
	switch {
	case f.dryRun && f.purge:
		return "would purge"
	case f.dryRun:
		return "would delete"
	case f.purge:
		return "purged"
	}
	return "deleted"
}

func deletedBefore(st *varvev1.DeletedStream) string {
	if st.GetDeletedBefore() {
		return ", which was deleted before"
	}
	return ""
}

// remains is the part of a response that says what a purge could not remove at once.
type remains interface {
	GetOldVersionsKept() bool
	GetFeeds() []string
	GetCopiesGoneTime() *timestamppb.Timestamp
	GetDeadLettersPending() bool
	GetUndeletedCopies() []string
}

// warnOfUndeletedCopies names the copies, and counts those for which the server has sent a placeholder.
func warnOfUndeletedCopies(w io.Writer, copies []string) {
	var named []string
	for _, name := range copies {
		if !strings.HasPrefix(name, "?") {
			named = append(named, name)
		}
	}
	if len(named) > 0 {
		warnf(w, "an undelete has copied the records to these streams, which keep them until you purge them too: %s", strings.Join(named, ", "))
	}
	if hidden := len(copies) - len(named); hidden > 0 {
		warnf(w, "an undelete has copied the records to %s that your token may not list, and they stay there: to get the names, repeat the purge with a token that may list all streams",
			unit.Count(hidden, "stream"))
	}
}

func (f *deleteFlags) warnOfRemains(w io.Writer, r remains) {
	if r.GetOldVersionsKept() {
		warnf(w, oldVersionsWarning)
	}
	warnOfUndeletedCopies(w, r.GetUndeletedCopies())
	feeds := strings.Join(r.GetFeeds(), ", ")
	switch gone := r.GetCopiesGoneTime(); {
	case feeds == "":
		return
	case gone != nil:
		warnf(w, "after a purge no reader gets the copies in these feeds, and they are erased by %s: %s", gone.AsTime().Local().Format(time.RFC3339), feeds)
	default:
		warnf(w, "after a purge no reader gets the copies in these feeds, and they are erased once the clock is verified and the feature safe-defaults is finalized: %s", feeds)
	}
	warnf(w, "earlier snapshots keep the bytes of those copies until they are deleted, but no undelete or restore shows them")
	if r.GetDeadLettersPending() {
		warnf(w, "their dead letters are hidden, and the server is still erasing them; that needs the bucket, and a redriven letter waits until its queue runs")
	}
}
