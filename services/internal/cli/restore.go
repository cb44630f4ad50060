package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/control"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
)

// restoring says what to restore.
type restoring struct {
	snapshot string   // id; "": the newest one's settings, and each stream as far as the bucket has it
	include  []string // NAMESPACE or NAMESPACE/STREAM; none: everything
	dryRun   bool
	json     bool
	errs     io.Writer

	from   string         // URL of the old cluster's bucket
	copies bool           // its objects are copied to another bucket
	source *tiering.Store // on from, if they are
	ahead  *tiering.Past  // what was read while it waited
	used   uint32         // the highest generation that the objects in from are known to have
}

func restoreCommand() *cobra.Command {
	var cfg run.Config
	var file, from, into string
	var r restoring
	cmd := &cobra.Command{
		Use: "restore", Short: "Make a new cluster of what a bucket holds",
		Long: `Make a new cluster of what a bucket holds, after the old one's machines are gone.
Nothing is copied: the new cluster reads the old one's objects where they are.

Say the same flags, or the same --config, as to "varve server", and start the server
when this has ended. Where several brokers have members of the catalog, start the
others first: they wait for it.

Names, settings and tokens come from the newest snapshot, and each stream goes on as far as
the bucket has it. With --snapshot all is as that snapshot has it, but for what was deleted
since: that stays deleted ("varve stream undelete" brings it back afterwards).

The bucket becomes the new cluster's. The old one, should it still run, notices and
archives and deletes nothing more. With --into the objects are copied to another bucket
instead, and the old one is left alone.

Records that were acknowledged and had not reached the bucket are not in it: the list says
where each shard goes on.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			cfg.Objects = cmp.Or(from, cfg.Objects)
			if err := cfg.Validate(); err != nil {
				return err
			}
			logger, err := run.Logger(cmd.ErrOrStderr(), cfg.LogLevel, cfg.LogFormat)
			if err != nil {
				return err
			}
			unix.Umask(0o077)
			if r.from, err = cfg.ObjectsOrDefault(); err != nil {
				return err
			}
			if r.copies = into != "" && !r.dryRun; r.copies {
				cfg.Objects = into
				if err := cfg.Validate(); err != nil {
					return err
				}
			}
			r.errs = cmd.ErrOrStderr()
			run.PaceCollector()
			return r.run(cmd.Context(), &cfg, logger, cmd.OutOrStdout())
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", "YAML file with settings")
	cmd.Flags().StringVar(&from, "from", "", "the bucket (default: --objects)")
	cmd.Flags().StringVar(&into, "into", "", "copy the objects to this bucket, which becomes the new cluster's")
	cmd.Flags().StringVar(&r.snapshot, "snapshot", "", "id of a snapshot: all is to be as it was then")
	cmd.Flags().StringArrayVar(&r.include, "include", nil, "only this NAMESPACE or NAMESPACE/STREAM; may be repeated")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "only say what would be restored")
	cmd.Flags().BoolVar(&r.json, "json", false, "print JSON, one shard a line")
	return cmd
}

// run restores into the catalog that cfg names. It can be repeated after a stop anywhere:
//
//	empty -> restoring: id, next generation -> claimed -> old deletes waited out -> rows -> restored
func (r *restoring) run(ctx context.Context, cfg *run.Config, logger *slog.Logger, out io.Writer) (err error) {
	n := &node{cfg: cfg, logger: logger, registry: run.Registry(), group: run.NewGroup(context.WithoutCancel(ctx)), restores: true}
	defer func() { err = errors.Join(err, n.close()) }()
	n.now = n.clock()
	source, done, err := r.openSource(ctx, n, r.from)
	if err != nil {
		return err
	}
	defer done()
	if r.dryRun {
		return r.look(ctx, source, out)
	}
	if r.copies {
		r.source = source
	}
	if hasLog(cfg.Data) {
		return meta.Errorf(meta.ErrExists, "data directory %s already holds a broker's log, which a new cluster cannot use: restore into an empty data directory", cfg.Data)
	}
	if err := prepareData(cfg); err != nil {
		return err
	}
	if err := n.openKV(ctx); err != nil {
		return err
	}
	if err := n.openGate(ctx); err != nil {
		return err
	}
	cluster, err := r.begin(ctx, n)
	if err != nil {
		return err
	}
	claimed, err := n.store.Claim(ctx, tiering.ClaimOptions{Level: cluster.Level, Takeover: r.source == nil, Least: cluster.Generation})
	if err != nil {
		return err
	}
	if claimed.Generation != cluster.Generation {
		return meta.Errorf(meta.ErrForeign, "another cluster claimed %s while this restore rested: begin again with an empty data directory", n.gate.Location())
	}
	n.gate.admit()
	if err := n.catalog.NoteClaimed(ctx, n.gate.Location()); err != nil {
		return err
	}
	if claimed.Wait > 0 {
		logger.Info("the bucket is claimed; waiting until no delete of its owner before can be under way", "wait", claimed.Wait)
		if r.await(ctx, n.store, claimed); ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if r.source != nil {
		if err := r.copy(ctx, n.store, out); err != nil {
			return err
		}
	}
	found, err := r.find(ctx, n.store, cluster.Generation)
	if err != nil {
		return err
	}
	if err := found.checkGeneration(cluster.Generation); err != nil {
		return err
	}
	if err := n.catalog.RaiseFloor(ctx, found.past.Floor); err != nil {
		return err
	}
	if err := found.rows(ctx, r, func(e catalog.Export) error { return n.catalog.Import(ctx, e) }); err != nil {
		return err
	}
	if err := r.snapshots(ctx, n, found); err != nil {
		return err
	}
	if err := n.catalog.PurgeAgain(ctx, found.past.Deleted); err != nil {
		return err
	}
	if err := n.catalog.RestoreFeatures(ctx, catalog.KnownFeatures()); err != nil {
		return err
	}
	if err := n.catalog.Restored(ctx); err != nil {
		return err
	}
	if found.snap == nil {
		logger.Info("there was no snapshot: namespaces have the default settings now, and streams without any record are gone")
	}
	logger.Info("restored", "streams", found.streams, "deleted names", len(found.past.Tombstones), "cluster", cluster.ID.String())
	return r.print(out, found)
}

// await waits until no delete of the owner before can be under way. What the bucket holds
// meanwhile is read ahead: most of it will still count then, and what is wrong with it is
// told by the look that does.
func (r *restoring) await(ctx context.Context, s *tiering.Store, c tiering.Claimed) {
	begun := time.Now()
	if r.source == nil {
		if f, err := r.find(ctx, s, c.Generation); err == nil {
			r.ahead = f.past
		}
	}
	pause(ctx, c.Wait-time.Since(begun))
}

// begin writes a cluster that is being restored into an empty catalog, or finds the one
// that an interrupted restore left.
func (r *restoring) begin(ctx context.Context, n *node) (catalog.Cluster, error) {
	want := catalog.Cluster{Restoring: true}
	if _, err := rand.Read(want.ID[:]); err != nil {
		return want, err
	}
	features := n.features()
	cat, err := catalog.Open(ctx, n.kv, catalog.Options{Now: n.now, Features: features})
	if errors.Is(err, meta.ErrNotFound) {
		store, err := n.newStore(want.ID)
		if err != nil {
			return want, err
		}
		want.Generation, err = store.NextGeneration(ctx, r.source == nil)
		want.Generation = max(want.Generation, r.used+1)
		if err == nil {
			want.Level, err = r.level(ctx, cmp.Or(r.source, store), features)
		}
		if r.source != nil && err == nil {
			var least uint32 // lineages that were copied must be below the new cluster's
			least, err = r.source.NextGeneration(ctx, true)
			want.Generation = max(want.Generation, least)
		}
		if err = errors.Join(err, store.Close()); err != nil {
			return want, err
		}
		if _, err := catalog.Initialize(ctx, n.kv, want); err != nil {
			return want, err
		}
		cat, err = catalog.Open(ctx, n.kv, catalog.Options{Now: n.now, Features: features})
		if err != nil {
			return want, err
		}
	} else if err != nil {
		return want, err
	}
	is, err := cat.Cluster(ctx)
	if err == nil && !is.Restoring {
		err = meta.Errorf(meta.ErrExists, "the catalog belongs to cluster %s already: a restore makes a new cluster, in an empty data directory", is.ID)
	}
	if err != nil {
		return is, err
	}
	n.catalog = cat
	n.store, err = n.newStore(is.ID)
	return is, err
}

// level is the format level by which the new cluster writes: the old one's. A program that
// could not have been a broker of that one is refused.
func (r *restoring) level(ctx context.Context, from *tiering.Store, known map[string]uint16) (uint16, error) {
	level, features, err := from.Needs(ctx)
	if err != nil {
		return 0, err
	}
	if most := catalog.Most(known); level > most {
		return 0, meta.Errorf(meta.ErrFormatLevel, "the bucket is written by format level %d, this program knows levels up to %d: restore with a later release", level, most)
	}
	for _, name := range features {
		if _, ok := known[name]; !ok {
			return 0, meta.Errorf(meta.ErrFormatLevel, "the cluster had finalized feature %s, which this program does not implement: restore with a release that does", name)
		}
	}
	return max(level, 1), nil
}

// look prints what a restore would find.
func (r *restoring) look(ctx context.Context, source *tiering.Store, out io.Writer) error {
	found, err := r.find(ctx, source, 1)
	if err == nil {
		err = found.rows(ctx, r, func(catalog.Export) error { return nil })
	}
	if err != nil {
		return err
	}
	return r.print(out, found)
}

// wants reports whether a stream is to be restored.
func (r *restoring) wants(name meta.StreamName) bool {
	return len(r.include) == 0 || slices.ContainsFunc(r.include, func(i string) bool {
		return i == name.Namespace || i == name.String()
	})
}

// findings are what a restore goes by.
type findings struct {
	store   *tiering.Store
	snaps   []*tiering.Snapshot
	snap    *tiering.Snapshot // whose settings hold; nil: there is none
	past    *tiering.Past
	make    *control.Restoration
	streams int
}

// find reads the bucket: which snapshot, and each shard's manifest.
func (r *restoring) find(ctx context.Context, s *tiering.Store, generation uint32) (*findings, error) {
	f := &findings{store: s}
	var err error
	if f.snaps, err = s.Snapshots(ctx); err != nil {
		return nil, err
	}
	o := tiering.PastOptions{Include: r.wants, Known: r.ahead}
	if r.snapshot == "" && len(f.snaps) > 0 {
		f.snap = f.snaps[len(f.snaps)-1]
	}
	if r.snapshot != "" {
		i := slices.IndexFunc(f.snaps, func(x *tiering.Snapshot) bool { return x.ID.Is(r.snapshot) })
		if i < 0 {
			return nil, errNoSnapshot(r.snapshot, f.snaps)
		}
		f.snap = f.snaps[i]
		if o.Cut, err = f.cut(ctx); err != nil {
			return nil, err
		}
	}
	if o.Cut == nil && f.snap != nil {
		if o.Written, err = f.written(ctx); err != nil {
			return nil, err
		}
	}
	if o.Left, err = f.left(ctx); err != nil {
		return nil, err
	}
	if f.past, err = s.Past(ctx, o); err != nil {
		return nil, err
	}
	f.make = control.NewRestoration(f.past, generation, r.snapshot != "")
	return f, nil
}

func names(snaps []*tiering.Snapshot) string {
	if len(snaps) == 0 {
		return "it holds none"
	}
	out := "it holds"
	for _, s := range snaps {
		out += " " + s.ID.String()
	}
	return out
}

// rows makes the new catalog's rows, some at a time.
func (f *findings) rows(ctx context.Context, r *restoring, put func(catalog.Export) error) error {
	take := func(e catalog.Export, err error) error {
		f.streams += len(e.Streams)
		if err != nil {
			return err
		}
		return put(e)
	}
	if err := f.parts(ctx, func(e catalog.Export) error { return take(f.make.Part(e, r.wants)) }); err != nil {
		return err
	}
	return take(f.make.Rest())
}
