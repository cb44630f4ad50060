//go:build unix

package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// copyCommand holds the flags of "backup copy".
type copyCommand struct {
	remote
	backup.CopyOptions
	from, to string
	target   s3.Options
}

func backupCopy() *cobra.Command {
	c := &copyCommand{}
	cmd := &cobra.Command{
		Use:   "copy --to URL",
		Short: "Copy a snapshot of a running cluster to another bucket",
		Long: `Take a snapshot, copy it to another bucket, and delete the snapshot again. The data passes
through this command, so it needs access to both buckets, and the cluster needs none to the target.

A run sends only what the target lacks, and removes from it the streams that were deleted or
purged. After the first run, "varve restore --from URL" works at every moment, and returns to
the last snapshot that was copied completely. If a run is interrupted, the next one continues it.
The target must be empty, or hold a copy of the same cluster.

If the snapshot fails, misses a shard or is not atomic, the command takes another, up to five in all.
It replaces an atomic copy by one that is not atomic only with --accept-loss.

The source uses the usual AWS credentials. So does the target, unless you give --to-profile or
set TO_AWS_ACCESS_KEY_ID and TO_AWS_SECRET_ACCESS_KEY, and if needed TO_AWS_SESSION_TOKEN.`,
		Example: `  varve backup copy --to s3://my-backups/varve --to-profile backups
  varve backup copy --from s3://my-bucket/varve --snapshot 1-42 --to dir:///mnt/backup`,
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the copy is incomplete, and the target keeps its last snapshot; run the command again to continue"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if _, err := bucket.ParseLocation(run.BucketURL(c.to)); err != nil {
				return usage("--to: name the target, s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH: %w", err)
			}
			t := &c.target
			t.AccessKey, t.SecretKey, t.SessionToken = os.Getenv("TO_AWS_ACCESS_KEY_ID"), os.Getenv("TO_AWS_SECRET_ACCESS_KEY"), os.Getenv("TO_AWS_SESSION_TOKEN")
			if (t.AccessKey == "") != (t.SecretKey == "") {
				return usage("set both TO_AWS_ACCESS_KEY_ID and TO_AWS_SECRET_ACCESS_KEY, or neither")
			}
			if c.from != "" && c.Snapshot != "" {
				return c.copy(cmd)
			}
			return c.calls(cmd, func(client *sdk.Client) error {
				if err := c.ask(cmd.Context(), client); err != nil {
					return err
				}
				return c.copy(cmd)
			})
		},
	}
	c.bindCall(cmd)
	flags := cmd.Flags()
	flags.StringVar(&c.to, "to", "", "URL of the target: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	flags.StringVar(&c.target.Profile, "to-profile", "", "AWS profile with the credentials and the region of the target")
	flags.StringVar(&c.from, "from", "", "URL at which this machine reaches the cluster's bucket (default: the server's --objects)")
	flags.StringVar(&c.Snapshot, "snapshot", "", "id of an existing snapshot to copy; with --from, no server is needed (default: take one)")
	flags.BoolVar(&c.AcceptLoss, "accept-loss", false, "complete the copy even if objects of the cluster's bucket are damaged, or the snapshot is not atomic")
	flags.BoolVar(&c.Deep, "deep", false, "read every object that the target has already, and send the damaged ones again")
	run.MarkBuckets(flags, "from", "to")
	return cmd
}

func (c *copyCommand) ask(ctx context.Context, client *sdk.Client) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	found, err := client.DescribeBucket(ctx)
	if err != nil {
		return err
	}
	c.from, c.Cluster = cmp.Or(c.from, found.GetUrl()), client
	c.ID, err = meta.ParseClusterID(found.GetCluster())
	return err
}

func (c *copyCommand) copy(cmd *cobra.Command) (err error) {
	ctx := cmd.Context()
	unix.Umask(0o077)
	if c.From, err = openBucketURL(ctx, "from", c.from, false, s3.Options{}); err != nil {
		return err
	}
	defer func() { _ = c.From.Close() }()
	if c.To, err = openBucketURL(ctx, "to", c.to, true, c.target); err != nil {
		return err
	}
	defer func() { _ = c.To.Close() }()
	c.Begin = showCopying(cmd.ErrOrStderr())
	c.Retrying = func(why string) { warnf(cmd.ErrOrStderr(), "%s; trying again", why) }
	done, err := backup.Copy(ctx, c.CopyOptions)
	if err != nil {
		return err
	}
	sum := summarize(done.Plan)
	if done.Snapshot.NotAtomic {
		sum.Notices = append(sum.Notices, "the snapshot is not atomic, so the copy may hold torn transactions: copy a new snapshot")
	}
	if c.json {
		return printJSON(cmd.OutOrStdout(), struct {
			planSummary
			Objects int64 `json:"sent_objects"`
			Sent    int64 `json:"sent_bytes"`
			Deleted int64 `json:"deleted_objects"`
		}{sum, done.Objects, done.Bytes, done.Deleted})
	}
	sum.print(cmd.OutOrStdout())
	printLine(cmd.OutOrStdout(), "sent %s in %s to %s, and deleted %s there",
		unit.RoundSize(done.Bytes), unit.Count(done.Objects, "object"), c.To.Location(), unit.Count(done.Deleted, "object"))
	return nil
}

// progressEvery is how often a copy reports its progress where it cannot draw a bar.
const progressEvery = 10 * time.Second

// showCopying returns a function that shows the progress of a copy.
func showCopying(w io.Writer) func(total int64) (func(int64), func()) {
	return func(total int64) (func(int64), func()) {
		if bar := newProgress(w, "bytes", total); bar.bar != nil {
			return bar.at, bar.end
		}
		printLine(w, "copying %s", unit.RoundSize(total))
		var mu sync.Mutex
		last := time.Now()
		return func(done int64) {
			mu.Lock()
			defer mu.Unlock()
			if time.Since(last) >= progressEvery {
				last = time.Now()
				printLine(w, "copied %s of %s", unit.RoundSize(done), unit.RoundSize(total))
			}
		}, func() {}
	}
}
