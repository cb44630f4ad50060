//go:build unix

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/tiering/segment"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

func walCommand() *cobra.Command {
	var asJSON, summary bool
	inspect := &cobra.Command{
		Use:   "inspect DIRECTORY",
		Short: "Print the contents of a data directory's write-ahead log",
		Long: `Print the contents of a data directory's write-ahead log, including any corruption. Nothing is
changed. The exit code is 1 if the log is damaged.`,
		Example:     "  varve wal inspect /var/lib/varve --summary",
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the log was not read to its end"),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := dataDirectory(cmd, args[0])
			if err != nil {
				return err
			}
			damage := 0
			var failed error
			err = wal.Inspect(vfs.OS(), dir, func(f wal.Fact) bool {
				if failed = context.Cause(cmd.Context()); failed != nil {
					return false
				}
				if f.Kind == wal.FactDamage {
					damage++
				}
				if summary && f.Kind == wal.FactFrame {
					return true
				}
				failed = printFact(cmd.OutOrStdout(), f, asJSON)
				return failed == nil
			})
			if err := errors.Join(err, failed); err != nil {
				return err
			}
			if damage > 0 {
				return meta.Errorf(meta.ErrCorrupt, "the log in %s is damaged in %s; an incomplete last write after a crash is harmless, and the next start removes it", dir, unit.Count(damage, "place"))
			}
			return nil
		},
	}
	inspect.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each item in the log")
	inspect.Flags().BoolVar(&summary, "summary", false, "omit the individual frames of the log from the output")
	cmd := &cobra.Command{
		Use:     "wal",
		Short:   "Inspect or salvage a write-ahead log",
		Example: "  varve wal inspect /var/lib/varve --summary",
		RunE:    needVerb,
	}
	cmd.AddCommand(inspect, walSalvage())
	return reportInterruption(cmd)
}

// dataDirectory expands an argument that names a data directory, and checks that it holds a log.
func dataDirectory(cmd *cobra.Command, arg string) (string, error) {
	dir, err := pathArgument(cmd, arg)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(dir); err != nil {
		return "", usage("data directory: %w", err)
	}
	if !holdsLog(dir) {
		return "", usage("%s holds no log: name the directory that the server uses as --data", dir)
	}
	return dir, nil
}

// holdsLog reports whether dir looks like a data directory, however damaged.
func holdsLog(dir string) bool {
	for _, name := range []string{"wal", "storage-id", "superblock.a", "superblock.b"} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	return false
}

func printFact(w io.Writer, f wal.Fact, asJSON bool) error {
	if !asJSON {
		_, err := fmt.Fprintln(w, escapeLines(f.String()))
		return err
	}
	out := map[string]any{"kind": f.Kind, "file": f.File, "position": f.Position, "offset": f.Offset, "bytes": f.Bytes}
	if f.Shard != 0 {
		out["shard"] = f.Shard
	}
	if f.Text != "" {
		out["text"] = f.Text
	}
	if f.Err != nil {
		out["error"] = f.Err.Error()
	}
	return printJSON(w, out)
}

func segmentCommand() *cobra.Command {
	var cfg run.Config
	var asJSON bool
	inspect := &cobra.Command{
		Use:   "inspect FILE|KEY",
		Short: "Verify an archived segment or pack and print its contents",
		Long: `Verify an archived segment and print its contents. The argument is a file, or with --objects
the key of an object in the bucket. The exit code is 1 if the object is corrupt.

The command also reads the objects that small streams share: a pack, a part of the index, or a
root. It lists the slices of a pack or a part, and the objects that a root names.`,
		Example: `  varve segment inspect ./downloaded.seg
  varve segment inspect ./downloaded.pack --json
  varve segment inspect --objects s3://my-bucket/varve KEY`,
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the segment was not completely verified"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			var report *segment.Report
			var shared *sharedReport
			err := withObject(cmd, &cfg, args[0], func(r io.ReaderAt, size int64) error {
				kind, err := sharedKind(args[0], r, size)
				if err == nil && kind != 0 {
					shared, err = inspectShared(kind, r, size)
				} else if err == nil {
					report, err = segment.Inspect(r, size)
				}
				return err
			})
			switch err := errors.Join(err, context.Cause(cmd.Context())); {
			case err != nil:
				return fmt.Errorf("segment %s: %w", args[0], err)
			case shared != nil && asJSON:
				return cmp.Or(printJSON(cmd.OutOrStdout(), shared), shared.err())
			case shared != nil:
				return cmp.Or(printText(cmd.OutOrStdout(), shared.print), shared.err())
			}
			if err := printSegment(cmd.OutOrStdout(), report, asJSON); err != nil {
				return err
			}
			return errors.Join(report.Faults...)
		},
	}
	inspect.Flags().StringVar(&cfg.Objects, "objects", "", "URL of the bucket that holds the segment: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	run.MarkBuckets(inspect.Flags(), "objects")
	inspect.Flags().BoolVar(&asJSON, "json", false, "print a summary of the segment as JSON")
	cmd := &cobra.Command{
		Use:     "segment",
		Short:   "Inspect an archived segment",
		Example: "  varve segment inspect ./downloaded.seg",
		RunE:    needVerb,
	}
	cmd.AddCommand(inspect)
	return reportInterruption(cmd)
}

// withObject calls use with a file, or with an object of the bucket that cfg names.
func withObject(cmd *cobra.Command, cfg *run.Config, name string, use func(r io.ReaderAt, size int64) error) error {
	if cfg.Objects == "" {
		path, err := pathArgument(cmd, name)
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return usage("%w", err)
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		return use(f, info.Size())
	}
	b, err := backend.ReadBucket(cmd.Context(), cfg)
	if err != nil {
		return err
	}
	defer b.Close()
	info, err := b.Head(cmd.Context(), name)
	if err != nil {
		return err
	}
	return use(readerAt(func(p []byte, at int64) (int, error) {
		data, err := b.Get(cmd.Context(), name, at, int64(len(p)))
		n := copy(p, data)
		if err == nil && n < len(p) {
			err = io.ErrUnexpectedEOF
		}
		return n, err
	}), info.Size)
}

type readerAt func(p []byte, at int64) (int, error)

func (f readerAt) ReadAt(p []byte, at int64) (int, error) { return f(p, at) }

func printSegment(w io.Writer, r *segment.Report, asJSON bool) error {
	if !asJSON {
		_, err := r.WriteTo(w)
		return err
	}
	var faults []string
	for _, f := range r.Faults {
		faults = append(faults, strings.TrimSpace(f.Error()))
	}
	x := r.Index
	return printJSON(w, map[string]any{
		"shard": x.Shard.String(), "lineage": meta.Hex(x.Lineage), "epoch": x.Epoch, "first_lsn": x.FirstLSN, "next_lsn": x.NextLSN,
		"first_offset": x.FirstOffset, "next_offset": x.NextOffset, "blocks": len(x.Blocks), "records": r.Records, "compacted": x.Compaction != nil,
		"state_bytes": len(r.State), "faults": faults,
	})
}
