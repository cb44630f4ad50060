package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
)

// Options say what a plan is to hold. The zero value plans everything that the bucket has.
type Options struct {
	// Generation is that of the cluster that continues. A plan without one can only be inspected.
	Generation uint32
	// Lineage is the first one of that cluster.
	Lineage meta.Lineage
	// Resumed says that the objects of that generation are from an interrupted attempt.
	Resumed bool
	// Snapshot is the id of the snapshot to return to.
	Snapshot string
	// Captured leaves a shard that the snapshot could not reach at the mark that it names, which counts as
	// a loss. Otherwise such a shard has all of its archived records.
	Captured bool
	// OnlyDamage leaves out the losses that are due to another restore since the snapshot.
	OnlyDamage bool
	// Include, unless it is nil, selects the streams. The others are reserved, unless Elsewhere is set.
	Include func(meta.StreamName) bool
	// Elsewhere says that the cluster continues in another bucket.
	Elsewhere bool
	// Adopt, unless it is nil, plans only these streams, for the cluster that has left them out.
	// Namespaces are those of that cluster.
	Adopt      []catalog.LeftOut
	Namespaces []catalog.NamespaceRow
	// AcceptLoss reads the directories of all packs if the newest root is lost.
	AcceptLoss bool
	// Deep, unless it is nil, selects the shards of which every record is read.
	Deep func(meta.ShardID) bool
	// Torn names the shards that may hold a torn transaction. It reads the state of every shard, unless the
	// plan returns to an atomic snapshot.
	Torn bool
	// Expected has marks that shards are known to have had.
	Expected map[meta.ShardID]catalog.Base
	// Tails are the ends of surviving logs.
	Tails []Tail
	// Known, unless it is nil, is an earlier plan of the same bucket, which saves requests.
	Known *Plan
}

// Plan is what a cluster that continues from a bucket holds. The caller closes it.
type Plan struct {
	Source
	// Snapshot is the one that the plan uses, or nil. Exact says that everything returns to its state.
	Snapshot *tiering.Snapshot
	Exact    bool
	// Archive has the packs, the tombstones and the losses. Its other lists are not set.
	Archive tiering.Past
	// Notices describe damage that costs nothing, and assumptions.
	Notices []string
	// Unconfirmed says why the settings may not be the newest, and Expires whether they limit any stream.
	Unconfirmed string
	Expires     bool
	LeftOut     []catalog.LeftOut
	Purged      []meta.Tombstone
	// Newest is the highest generation that has written to the bucket, apart from an interrupted attempt.
	Newest uint32

	Streams int // how many are restored, except internal ones
	Dropped int // how many of the snapshot's were deleted since

	// served is the highest generation of which more than an interrupted restore is known.
	served   uint32
	opts     Options
	salvager *tiering.Salvager
	store    *tiering.Store // the salvager's
	settings catalog.Export // without streams
	// defaults are those of the restored namespaces, and newestDefaults those in the journal.
	defaults, newestDefaults map[string]catalog.StreamConfig

	byID     map[streamID]*stream
	restored []*stream        // in order
	sizes    map[string]int64 // of the listed segments
}

// Read makes a plan.
func Read(ctx context.Context, store *tiering.Store, o Options) (*Plan, error) {
	p, err := readOnce(ctx, store, o)
	if err == nil && len(p.Archive.Losses) > 0 {
		// A cluster that still runs may have superseded and deleted what was just listed.
		p.Close()
		o.Known = p
		return readOnce(ctx, store, o)
	}
	return p, err
}

func readOnce(ctx context.Context, store *tiering.Store, o Options) (*Plan, error) {
	v := tiering.NewSalvager(store)
	p := &Plan{opts: o, salvager: v, store: v.Store(), byID: map[streamID]*stream{}, sizes: map[string]int64{}}
	// A running cluster stores all that a row names before the row, so the objects are listed after the source is read.
	for _, step := range []func(context.Context) error{
		p.readSource, p.listShards, p.readRows, p.readTombstones, p.decideFates, p.readShards, p.chooseSettings, p.findTorn,
	} {
		if err := step(ctx); err != nil {
			p.Close()
			return nil, err
		}
	}
	p.opts.Known, p.sizes = nil, nil
	return p, nil
}

// Close ends the plan's use of the bucket. Its fields and its shards stay valid.
func (p *Plan) Close() { p.salvager.Close() }

func (p *Plan) readSource(ctx context.Context) (err error) {
	below := uint32(journal.AllGenerations)
	if p.opts.Resumed && p.opts.Adopt == nil {
		below = p.opts.Generation
	}
	p.Source, err = ReadSource(ctx, p.store, below)
	return err
}

// own reports whether an interrupted attempt has written the objects of a generation.
func (p *Plan) own(generation uint32) bool { return p.opts.Resumed && generation == p.opts.Generation }

func (p *Plan) lineage() meta.Lineage {
	return max(p.opts.Lineage, meta.NewLineage(max(p.opts.Generation, 1), 0))
}

func (p *Plan) lose(format string, args ...any) {
	p.Archive.Losses = append(p.Archive.Losses, tiering.Loss{Why: fmt.Sprintf(format, args...)})
}

// Shards returns the restored shards that have an archive or a loss, in order.
func (p *Plan) Shards() (shards []*Shard) {
	for _, s := range p.restored {
		for _, sh := range s.shards[:s.row.Shards] {
			if sh.Mark != 0 || len(sh.losses) > 0 {
				shards = append(shards, sh)
			}
		}
	}
	return shards
}

// UserShards returns the archived shards, except those of internal streams.
func (p *Plan) UserShards() []*Shard {
	return slices.DeleteFunc(p.Shards(), func(sh *Shard) bool { return sh.Mark == 0 || sh.id.Stream.Internal() })
}

// Moved returns how many shards of restored streams went on after the snapshot to which the plan returns.
func (p *Plan) Moved() (n int) {
	for _, s := range p.restored {
		for _, sh := range s.shards {
			if !s.name.Internal() && (sh.moved || p.Exact && sh.id.Shard >= s.row.Shards && sh.uploaded) {
				n++
			}
		}
	}
	return n
}

// DeletedStreams returns the number of deleted names, except those of internal streams.
func (p *Plan) DeletedStreams() (n int) {
	for _, t := range p.Archive.Tombstones {
		if !t.Stream.Internal() {
			n++
		}
	}
	return n
}

// lossesShown is how many losses an error lists.
const lossesShown = 20

// LossError lists the first losses after a sentence, or returns nil if there is none.
func (p *Plan) LossError(sentence string) error {
	losses := p.Archive.Losses
	if len(losses) == 0 {
		return nil
	}
	var list strings.Builder
	for _, loss := range losses[:min(len(losses), lossesShown)] {
		fmt.Fprintf(&list, "\n  %s", loss)
	}
	if more := len(losses) - lossesShown; more > 0 {
		fmt.Fprintf(&list, "\n  and %d more, which `varve backup verify` lists", more)
	}
	return meta.Errorf(meta.ErrCorrupt, "%s%s", sentence, list.String())
}

// parallel is how many shards are worked on at once.
const parallel = 32

// forEach calls do for the elements of a list until one call fails. It uses few goroutines for all of
// them, because growing the stack that a request needs costs as much as the request.
func forEach[T any](ctx context.Context, limit int, list []T, do func(context.Context, T) error) error {
	workers, each := errgroup.WithContext(ctx)
	var next atomic.Int64
	for range min(limit, len(list)) {
		workers.Go(func() error {
			for i := next.Add(1); i <= int64(len(list)) && each.Err() == nil; i = next.Add(1) {
				if err := do(each, list[i-1]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return cmp.Or(workers.Wait(), context.Cause(ctx))
}
