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
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Goal is what a plan is made for.
type Goal uint8

// The goals.
const (
	ToVerify  Goal = iota // It reports what a restore would hold.
	ToScrub               // It finds the damage in a cluster's own bucket.
	ToExport              // It finds the records that a restore has left behind.
	ToRestore             // A new cluster takes the bucket over.
	ToMove                // A new cluster continues in another bucket.
	ToBackUp              // A snapshot is copied as it was captured.
	ToAdopt               // A running cluster takes in left-out streams.
)

// restores reports whether the plan is that of a new cluster.
func (g Goal) restores() bool { return g == ToVerify || g == ToRestore || g == ToMove }

// inspects reports whether nothing will depend on the objects that the plan names.
func (g Goal) inspects() bool { return g <= ToExport }

// Options say what a plan is to hold. The zero value verifies everything that the bucket has.
type Options struct {
	Goal Goal
	// Lineage is the first of the cluster that continues. A plan without one cannot be applied.
	Lineage meta.Lineage
	// Resumed says that the objects of that lineage's generation are from an interrupted attempt.
	Resumed bool
	// Snapshot is the id of the snapshot to return to.
	Snapshot string
	// Include, unless it is nil, selects the streams.
	Include func(meta.StreamName) bool
	// AcceptLoss reads the directories of all packs if the newest root is lost.
	AcceptLoss bool
	// Deep, unless it is nil, selects the shards of which every record is read.
	Deep func(meta.ShardID) bool
	// Pieces, unless it is nil, is told of the segments and slices with the plan's records. Calls may be concurrent.
	Pieces func(tiering.Piece)
	// Expected has marks that shards are known to have had.
	Expected map[meta.ShardID]catalog.Base
	// Tails are the ends of one cluster's surviving logs.
	Tails []Tail
	// Logs is how many logs have survived, and Replicas how many replicas a shard had.
	Logs, Replicas int
	// Survivor, unless it is nil, has the deletes and purges that a backup copy lacks.
	Survivor *Survivor
	// Known, unless it is nil, is an earlier plan of the same bucket, which saves requests.
	Known *Plan
	// Scratch is the directory for temporary files. The default is the system's.
	Scratch string

	adopt      []catalog.LeftOut
	namespaces []catalog.NamespaceRow // of the cluster that adopts
}

// Plan is what a cluster that continues from a bucket holds. The caller closes it.
type Plan struct {
	basis
	Report
	// Packs has no entries. It is nil if the bucket has no shared objects.
	Packs *tiering.Packs
	// Deleted has a tombstone for each deleted incarnation that is recent or has left something, and Purged those that
	// snapshots do not keep.
	Deleted, Purged []meta.Tombstone

	source   *tiering.Store // It shares no cache and no alarms with a broker.
	bulk     *tiering.Store // The caller's store bounds the memory and the requests of bulk reads.
	streams  *spool.Sorter[Stream]
	settings catalog.Export // without streams
	folded   foldedFiles
	// defaults are those of the restored namespaces, and newestDefaults those in the journal.
	defaults, newestDefaults map[string]catalog.StreamConfig
	// gap says that the journal lacks a change, as in a plain copy of a live bucket. It may then lack others too.
	gap          string
	limited      bool // Some stream has a retention.
	transactions bool // The cluster has had transactions.
	tails        map[meta.ShardID]*Tail
	doubted      map[meta.ShardID]error // A copy has met damage in these shards since their check.

	commits        commits
	superseded     map[meta.ShardID][]pack.Entry // See [Plan.supersededSlices].
	supersededTurn chan struct{}                 // Its token guards superseded.
}

const (
	// readRounds bounds how often a bucket is read while its losses keep changing.
	readRounds = 3
	// A batch has about so many facts, items of a copy, or bytes of planned streams.
	batchFacts, batchItems, batchBytes = 8192, 2048, 4 << 20
)

var errChanging = meta.Errorf(meta.ErrUnavailable, "the bucket changes faster than it can be read: try again, or choose a snapshot")

// Read makes a plan. A running cluster deletes what it has superseded, however recently that was listed. So a loss
// counts only if the next round finds it again.
func Read(ctx context.Context, store *tiering.Store, o Options) (*Plan, error) {
	for round := 1; ; round++ {
		p := &Plan{basis: basis{opts: o}, source: tiering.NewSalvager(store).Store(), bulk: store, streams: spool.New(o.Scratch, (*Stream).compare)}
		p.supersededTurn = make(chan struct{}, 1)
		err := p.read(ctx)
		if round > 1 {
			o.Known.Close()
		}
		confirmed, others := confirm(p.Losses, o.Known)
		switch {
		case err != nil:
		case len(others) > 0 && round < readRounds:
			o.Known = p
			continue
		case len(others) > 0 && !o.Goal.inspects():
			err = fmt.Errorf("%w (%s)", errChanging, others[0])
		default:
			p.Losses, p.opts.Known = confirmed, nil
			p.reportChanging(others)
			return p, nil
		}
		p.Close()
		return nil, err
	}
}

// confirm returns the losses that an earlier plan, which may be nil, had too, and the others.
func confirm(losses []tiering.Loss, earlier *Plan) (confirmed, others []tiering.Loss) {
	seen := map[tiering.Loss][]tiering.OffsetRange{}
	for _, l := range cmp.Or(earlier, new(Plan)).Losses {
		seen[causeOf(l)] = append(seen[causeOf(l)], l.Offsets)
	}
	for _, l := range losses {
		if slices.ContainsFunc(seen[causeOf(l)], func(r tiering.OffsetRange) bool {
			return r == l.Offsets || max(r.First, l.Offsets.First) < min(r.Next, l.Offsets.Next)
		}) {
			confirmed = append(confirmed, l)
		} else {
			others = append(others, l)
		}
	}
	return confirmed, others
}

// causeOf returns a loss without what differs between two rounds: its offsets, and the store's error, which has the
// id of a request. That follows a colon, and the lost object is named before it.
func causeOf(l tiering.Loss) tiering.Loss {
	why, _, _ := strings.Cut(l.Why, ": ")
	return tiering.Loss{Shard: l.Shard, Why: why}
}

func (p *Plan) read(ctx context.Context) error {
	in := newInventory(p)
	defer in.close()
	if err := in.take(ctx); err != nil {
		return err
	}
	p.beginReport()
	if err := p.readCommits(ctx, slices.DeleteFunc(in.coordinator, func(f *fact) bool { return in.void[f.Reading] })); err != nil {
		return err
	}
	if err := in.batches(func(facts []*fact) error {
		streams, err := p.decide(facts)
		if err == nil {
			err = p.check(ctx, streams)
		}
		for i := 0; i < len(streams) && err == nil; i++ {
			p.add(streams[i])
		}
		return err
	}); err != nil {
		return err
	}
	p.commits, p.superseded = commits{}, nil
	p.endReport()
	return nil
}

// Close frees the plan's temporary file. Its fields stay valid.
func (p *Plan) Close() {
	p.streams.Close()
	_ = p.source.Close() // Nothing was written.
}

// batches passes on all incarnations, in order.
func (p *Plan) batches(visit func([]*Stream) error) error {
	var batch []*Stream
	size := 0
	if err := p.streams.Each(func(s *Stream) (err error) {
		for _, sh := range s.Shards {
			sh.stream, size = s, size+sh.size()
		}
		if batch = append(batch, s); size >= batchBytes {
			err, batch, size = visit(batch), nil, 0
		}
		return err
	}); err != nil {
		return err
	}
	return visit(batch)
}

// EachShard passes on the restored shards that have an archive, in order, except those of internal streams.
func (p *Plan) EachShard(visit func(*Shard) error) error {
	return p.streams.Each(func(s *Stream) (err error) {
		for _, sh := range s.restoredShards() {
			if err == nil && sh.Mark != 0 && !s.Name.Internal() {
				err = visit(sh)
			}
		}
		return err
	})
}

// EachLeftOut passes on the streams that stay in the bucket without being restored, except internal ones.
func (p *Plan) EachLeftOut(visit func(*catalog.LeftOut)) error {
	return p.streams.Each(func(s *Stream) error {
		if s.LeftOut != nil && !s.Name.Internal() {
			visit(s.LeftOut)
		}
		return nil
	})
}

// salvager returns one that sees the given entries of some packs, which may be nil. The caller closes it.
func salvager(store *tiering.Store, packs *tiering.Packs, entries []pack.Entry) *tiering.Salvager {
	v, some := tiering.NewSalvager(store), *cmp.Or(packs, new(tiering.Packs))
	pack.Sort(entries)
	some.Entries = entries
	v.Use(&some)
	return v
}

// parallel is how many shards are worked on at once.
const parallel = 64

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
