package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/witness"
)

func fsckCommand() *cobra.Command {
	var from, server string
	var o tiering.FsckOptions
	var json, repair bool
	cmd := &cobra.Command{
		Use: "fsck", Short: "Hold every object of a bucket against what its manifests say",
		Long: `Hold every object of a bucket against what its manifests say, with another S3 client than
the server's. Endpoint, region, credentials and CA are found as the server finds them.
It may run while brokers do. Exit code 1 means that something is wrong; each thing is named.

With --repair it removes what is garbage for sure, the objects of deleted streams, and
nothing else. Give --server with it while the cluster runs: the catalog then says which
snapshots keep such objects. Without it, fsck relies on two listings of the bucket.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if from == "" {
				return usage("--from is missing: name the bucket, s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
			}
			if server != "" {
				if err := askCatalog(cmd, server, &o); err != nil {
					return err
				}
			}
			src, err := witness.Open(run.BucketURL(from))
			if err != nil {
				return &run.UsageError{Err: err}
			}
			o.Pins = pins
			r, err := tiering.Fsck(cmd.Context(), src, o)
			if err != nil {
				return err
			}
			if repair {
				garbage := r.Garbage()
				if err := src.Remove(cmd.Context(), garbage); err != nil {
					return err
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "removed %d objects of deleted streams\n", len(garbage))
			}
			if json {
				err = printJSON(cmd.OutOrStdout(), r)
			} else {
				err = printFsck(cmd.OutOrStdout(), r)
			}
			if n := len(r.Findings); err == nil && n > 0 && (!repair || n > len(r.Garbage())) {
				err = fmt.Errorf("%d things are wrong in %s", n, from)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "", "the bucket")
	flags.StringVar(&server, "server", "", "address of a server whose catalog is to agree with the bucket (default: none is asked)")
	flags.BoolVar(&o.Quick, "quick", false, "read no segment: believe their sizes")
	flags.IntVar(&o.Shards, "parallel", 8, "how many shards are looked at at once")
	flags.StringVar(&o.Dir, "temp", "", "directory for one segment of each (default: the system's)")
	flags.BoolVar(&json, "json", false, "print JSON")
	flags.BoolVar(&repair, "repair", false, "remove the objects of deleted streams")
	return cmd
}

// pins lists the manifests that a part of a snapshot names.
func pins(part []byte) (list []tiering.Pin, err error) {
	e, err := catalog.DecodeExport(part)
	for _, row := range e.Shards {
		if !row.Base.IsZero() {
			list = append(list, tiering.Pin{Shard: row.ID, ID: tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}})
		}
	}
	return list, err
}

// catalogWait is how long fsck waits for the first response of a server.
const catalogWait = 30 * time.Second

// askCatalog adds to the options which incarnations and snapshots a server's catalog has.
func askCatalog(cmd *cobra.Command, server string, o *tiering.FsckOptions) (err error) {
	c, err := sdk.Dial(server)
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
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	for _, f := range r.Findings {
		fmt.Fprintf(w, "%s\t%s\t%s\n", f.Fault, f.Key, f.Detail)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "%d objects, %s: %d shards with %d segments, %d deleted names, %d snapshots\n%d objects, %s, are named by nothing yet: uploads under way, or garbage that brokers remove\n%d faults\n",
		r.Objects, humanize.IBytes(uint64(r.Bytes)), r.Shards, r.Segments, r.Deleted, r.Snapshots, len(r.Loose), humanize.IBytes(uint64(r.LooseSize)), len(r.Findings))
	return err
}
