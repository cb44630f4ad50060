package planner

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// The folders that hold the objects of single shards.
const (
	segmentFolder  = "streams/"
	manifestFolder = "manifests/"
)

// derivedID is the version of the UUIDs of the segments that an undelete or a restore writes.
const derivedID = 5

// inventory collects the facts of a bucket, and fills in the plan's basis.
type inventory struct {
	*Plan
	facts *spool.Sorter[fact]
	// The name of an internal stream has only a hash of its owner's. Its facts wait until all names are known.
	owned  *spool.Sorter[fact]
	owners map[string]meta.StreamName
	only   map[meta.StreamName]bool // If it is not empty, other streams are skipped.
	void   []bool                   // by [fact.Reading]
	names  nameFilter               // of the streams that have facts

	coordinator []*fact // of the log of transactions, which is read before all batches
}

func newInventory(p *Plan) *inventory {
	byFamily := func(a, b *fact) int { return a.Family.Compare(b.Family) }
	return &inventory{
		Plan: p, facts: spool.New(p.opts.Scratch, byFamily), owned: spool.New(p.opts.Scratch, byFamily),
		owners: map[string]meta.StreamName{}, only: map[meta.StreamName]bool{}, void: []bool{false}, names: newNameFilter(),
	}
}

func (in *inventory) close() {
	in.facts.Close()
	in.owned.Close()
}

func (in *inventory) take(ctx context.Context) error {
	// A running cluster stores all that a row names before the row, and all that a manifest names before the manifest.
	for _, step := range []func(context.Context) error{
		in.readArchived, in.readJournal, in.listObjects, in.scanPacks, in.readRows, in.addGiven, in.readTombstones, in.findArchived, in.findOwners,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (in *inventory) batches(visit func([]*fact) error) error {
	return in.facts.Batches(batchFacts, func(facts []*fact) error {
		return visit(slices.DeleteFunc(facts, func(f *fact) bool { return in.void[f.Reading] }))
	})
}

// beginReading returns a number for facts that count only once it is set to false in void.
func (in *inventory) beginReading() int {
	in.void = append(in.void, true)
	return len(in.void) - 1
}

func (in *inventory) found(f fact) {
	f.Family = f.Of.Stream
	in.names.add(f.Of.Stream)
	if f.Family == meta.InternalStream(transaction.LogName) {
		in.transactions = true
		in.coordinator = append(in.coordinator, new(f))
	}
	size := 0
	if f.Progress != nil {
		size = len(f.Progress.State)
	} else if f.Captured != nil {
		size = 256 * (1 + len(f.Captured.Shards))
	}
	switch prefix := ownerPrefix(f.Family); {
	case len(in.only) > 0 && !in.only[f.Family]:
	case prefix != "":
		in.owners[prefix] = meta.InternalStream(prefix)
		in.owned.Add(&f, size)
	default:
		in.facts.Add(&f, size)
	}
}

// ownerPrefix returns the part of an internal stream's name that stands for its owner, or "".
func ownerPrefix(name meta.StreamName) string {
	if !name.Internal() {
		return ""
	}
	return name.Name[:min(len(name.Name), len(meta.InternalPrefixOf(name)))]
}

func (in *inventory) findOwners(context.Context) error {
	if len(in.owners) == 0 {
		return nil
	}
	err := in.facts.Batches(1, func(family []*fact) error {
		if prefix := meta.InternalPrefixOf(family[0].Family); in.owners[prefix].Internal() {
			in.owners[prefix] = family[0].Family
		}
		return nil
	})
	return cmp.Or(err, in.owned.Each(func(f *fact) error {
		f.Family = in.owners[ownerPrefix(f.Family)]
		in.facts.Add(f, 0)
		return nil
	}))
}

// counts reports whether an object of a lineage is to be considered, and notes its generation.
func (in *inventory) counts(lineage meta.Lineage, uploaded bool) bool {
	if in.own(lineage) {
		return false
	}
	if in.Newest = max(in.Newest, lineage.Generation()); uploaded {
		in.uploaded = max(in.uploaded, lineage.Generation())
	}
	return true
}

func (in *inventory) listObjects(ctx context.Context) error {
	for m, err := range in.source.Manifests(ctx) {
		if err != nil {
			return err
		}
		if in.counts(m.ID.Lineage, false) {
			in.found(fact{Of: m.Shard, Manifest: &m.ID})
		}
	}
	for info, err := range in.source.Bucket().List(ctx, segmentFolder, "") {
		if err != nil {
			return err
		}
		k, err := tiering.ParseSegmentKey(info.Key)
		if uploaded := k.ID.Version() != derivedID; err == nil && in.counts(k.Lineage, uploaded) {
			in.found(fact{Of: k.Shard, Segment: &listedSegment{info.Key, info.Size, tiering.ManifestID{Lineage: k.Lineage, Mark: k.Base}, uploaded}})
		}
	}
	return nil
}

func (in *inventory) scanPacks(ctx context.Context) (err error) {
	var reading int
	in.Packs, in.Losses, err = tiering.PackScan{
		// Without a journal, old packs would hide a purge from the new cluster.
		AcceptLoss: in.opts.AcceptLoss, Replaced: in.findsBeyond() && (in.Journal.Doubt == "" || in.opts.Goal.inspects()),
		Begin: func() { reading = in.beginReading() },
		Visit: func(entries []pack.Entry) {
			for _, e := range entries {
				in.counts(e.Lineage, !e.IsCut())
				in.found(fact{Of: e.Shard, Reading: reading, Entry: &e})
			}
		},
	}.Run(ctx, in.source)
	if in.Packs != nil {
		in.void[reading] = false
		in.counts(meta.NewLineage(in.Packs.Root.Generation, 0), false)
	}
	return err
}

// addGiven adds the facts in the options.
func (in *inventory) addGiven(context.Context) error {
	for id, base := range in.opts.Expected {
		in.found(fact{Of: id, Expected: &base})
	}
	in.tails = map[meta.ShardID]*Tail{}
	for i, t := range in.opts.Tails {
		in.tails[t.Shard], in.logs = &t, max(in.logs, t.Lineage.Generation())
		in.found(fact{Of: t.Shard, Tail: i + 1})
	}
	if in.opts.Known == nil {
		return nil
	}
	return in.opts.Known.streams.Each(func(s *Stream) error {
		for _, sh := range s.Shards {
			// A mark without a manifest takes no request, unless its records or its state are read.
			if (sh.Listed || sh.Read || sh.Plain) && sh.Mark != 0 && sh.Damage == nil && len(sh.Losses) == 0 && sh.Changed == nil {
				in.found(fact{Of: sh.Of, Known: &soundShard{sh.PastShard, sh.Read && in.opts.Known.doubted[sh.Of] == nil, sh.Plain}})
			}
		}
		return nil
	})
}
