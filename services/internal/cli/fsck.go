//go:build unix

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/witness"
)

func fsckCommand() *cobra.Command {
	var from, server string
	var o tiering.FsckOptions
	var json, repair bool
	cmd := &cobra.Command{
		Use:   "fsck",
		Short: "Check a bucket's objects against its manifests and its index",
		Long: `Check every object of a bucket against the manifests and the index of the packs. The check uses
a different S3 client than the server, and finds the endpoint, region, credentials and CA in the
same way. It is safe to run while brokers are running. Each fault is listed, and the exit code
is 1 if there are any. Garbage, such as the objects of deleted streams, is counted and is no fault.

--repair deletes the objects of deleted streams, and nothing else. If the cluster is running,
also give --server, so that the catalog can say which snapshots still need such objects.
Without --server, fsck relies on two listings of the bucket. It never deletes a pack: only the
brokers remove a deleted stream from those.`,
		Example: `  varve fsck --from s3://my-bucket/varve
  varve fsck --from dir:///var/lib/varve/objects --server 127.0.0.1:4400 --repair`,
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the bucket was not completely checked or repaired; run the command again"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if from == "" {
				return usage("--from is missing: name the bucket, s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
			}
			src, err := witness.Open(run.BucketURL(from))
			if err != nil {
				return &run.UsageError{Err: err}
			}
			r, garbage, err := backup.Fsck(cmd.Context(), src, func() (_ tiering.FsckOptions, err error) {
				current := o
				if server != "" {
					err = askCatalog(cmd, server, &current)
				}
				return current, err
			})
			// Requests that a signal canceled must not be reported as faults.
			if err := errors.Join(err, context.Cause(cmd.Context())); err != nil {
				return err
			}
			if repair {
				if err := src.Remove(cmd.Context(), garbage); err != nil {
					return err
				}
				printLine(cmd.ErrOrStderr(), "removed %s of deleted streams", unit.Count(len(garbage), "object"))
			}
			if json {
				err = printJSON(cmd.OutOrStdout(), r)
			} else {
				err = printFsck(cmd.OutOrStdout(), r)
			}
			if n := len(r.Findings); err == nil && n > 0 {
				err = fmt.Errorf("found %s in %s", unit.Count(n, "fault"), from)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "", "URL of the bucket to check: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	flags.StringVarP(&server, "server", "s", "", "address of a server whose catalog is compared with the bucket (default: no comparison)")
	flags.BoolVar(&o.Quick, "quick", false, "check only the sizes of segments and indexed packs, without downloading them")
	flags.IntVar(&o.Shards, "parallel", 8, "number of large segments or packs to check at the same time; up to eight small ones count as one")
	flags.StringVar(&o.Dir, "temp", "", "directory for downloaded segments, one for each parallel check (default: the system's temporary directory)")
	flags.BoolVar(&json, "json", false, "print the report as JSON")
	flags.BoolVar(&repair, "repair", false, "delete the objects of deleted streams from the bucket")
	run.MarkBuckets(flags, "from")
	run.MarkPaths(flags, "temp")
	return reportInterruption(cmd)
}

// catalogWait is how long fsck waits for the first response of a server.
const catalogWait = 30 * time.Second

// askCatalog adds to the options which incarnations and snapshots a server's catalog has.
func askCatalog(cmd *cobra.Command, server string, o *tiering.FsckOptions) (err error) {
	if err := requireServer(cmd, server); err != nil {
		return fmt.Errorf("%w; to check only the bucket, leave out --server and VARVE_SERVER", err)
	}
	c, err := dial(cmd, server, sdk.Events{})
	if err != nil {
		return &run.UsageError{Err: err}
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	ctx, cancel := context.WithTimeout(cmd.Context(), catalogWait)
	defer cancel()
	snapshots, err := c.Snapshots(ctx, "")
	if err != nil {
		return fmt.Errorf("ask the server at %s: %w; start it, or leave out --server and VARVE_SERVER", server, err)
	}
	for _, s := range snapshots {
		if state := s.GetState(); state == "taking" || state == "kept" {
			o.Snapshots = append(o.Snapshots, s.GetId())
		}
	}
	known := map[string]meta.Incarnation{}
	for ns, err := range c.Namespaces(cmd.Context(), "") {
		if err != nil {
			return err
		}
		for s, err := range c.Streams(cmd.Context(), ns.GetName(), "") {
			if err != nil {
				return err
			}
			known[s.GetName()] = meta.Incarnation(s.GetIncarnation())
		}
	}
	o.Known = func(n meta.StreamName) meta.Incarnation { return known[n.String()] }
	return nil
}

func printFsck(out io.Writer, r *tiering.FsckReport) error {
	return printText(out, func(w io.Writer) {
		for _, f := range r.Findings {
			printLine(w, "%s\t%s\t%s", f.Fault, f.Key, f.Detail)
		}
		printLine(w, "%s, %s: %s, %s, %s, %s", unit.Count(r.Objects, "object"), unit.RoundSize(r.Bytes),
			unit.Count(r.Shards, "shard"), unit.Count(r.Segments, "segment"), unit.Count(r.Deleted, "tombstone"), unit.Count(r.Snapshots, "snapshot"))
		if r.Packs > 0 {
			printLine(w, "%s with %s, %d of them of deleted streams", unit.Count(r.Packs, "pack"), unit.Count(r.Slices, "slice"), r.DeletedSlices)
		}
		printLine(w, "%s, %s: uploads in progress, or garbage that brokers will delete", unit.Count(len(r.Loose), "unreferenced object"), unit.RoundSize(r.LooseSize))
		paint := colors(out).green
		if len(r.Findings) > 0 {
			paint = colors(out).red
		}
		printLine(w, "%s", styled(paint(unit.Count(len(r.Findings), "fault"))))
	})
}
