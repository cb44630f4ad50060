package plan

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// This file has the states of the explorer. A world has one shard to which things happen and,
// optionally, a bystander whose only slice shares the first pack. A record is a block whose
// checksum is the lineage that appended it, and a state's checksum is its mark. Manifests and
// segments are never deleted, and an index part is one with its root.

var (
	subject   = meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: "a"}, Incarnation: 1}
	bystander = meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: "b"}, Incarnation: 1}
)

// budget is how often each event may still happen.
type budget struct {
	Records, Commands, Trims, Segments int8 // marks: slices with a record, without one, with a trim; manifests
	Duplicates                         int8 // late uploads of an earlier pack, under its own key or a new one
	Rounds, Crashes                    int8 // of the compactor
	Omissions                          int8 // a listing omits a pack
	LostEntries                        int8 // the index that a round reads lacks an entry
	Damages                            int8 // a slice that has a duplicate becomes unreadable
	Snapshots, Abandons, Deletes       int8
	Restores, Backups                  int8
}

// scope bounds an exploration.
type scope struct {
	budget
	Compactors int  // that run at once in a cluster; at least 1
	Bystander  bool // the first pack has a slice of another stream
	OldRuns    bool // a cluster keeps running after it has been replaced

	off  mutation // of the code under test
	skip fault    // of its callers
}

// fault removes a rule from the modelled callers.
type fault uint8

const (
	_ fault = iota
	commitBlindly
	commitDespiteSnapshot
	commitDespiteCut
	abandonBlindly
	readBehindCatalog
	publishBlindly
	deleteUnpublished
	deleteUnclaimed
	deleteUnlisted
	listUploadsOnly
	skipRootCheck
	captureCachedMark
	dropBeforeTombstone
	restoreWithoutCuts
	restoreWithoutGapCheck
	serveWithoutMarker
)

// digest is a hash that stands for a value. The states are few enough for 64 bits.
type digest uint64

func (d digest) add(values ...uint64) digest {
	for _, v := range values {
		x := (uint64(d) ^ v) + 0x9e3779b97f4a7c15
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		d = digest(x ^ x>>31)
	}
	return d
}

func (d digest) key(k pack.Key) digest {
	return d.add(uint64(k.Generation)<<40 | uint64(k.Kind)<<32 | k.Number<<16 | uint64(k.ID[0])<<8 | uint64(k.ID[1]))
}

func (d digest) entries(entries []pack.Entry) digest {
	for i := range entries {
		e := &entries[i]
		d = d.key(e.Pack).add(uint64(e.Shard.Stream.Name[0]), uint64(e.Lineage), uint64(e.FirstMark), uint64(e.Mark), uint64(e.Parent.Lineage),
			uint64(e.Parent.Mark), uint64(e.FirstOffset), uint64(e.NextOffset), uint64(e.StartOffset), uint64(e.StateLen))
	}
	return d
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// packedRange is a range that a manifest lists as packed, and the lineage from which to resolve it.
type packedRange struct {
	lineage meta.Lineage
	Range
}

// mark is the truth about an archive mark. It is immutable, and nil is the empty shard.
type mark struct {
	id      pack.MarkID
	parent  *mark
	stored  *mark // the newest with a manifest, which may be this one
	start   meta.Offset
	records []uint32 // by offset
	packed  []packedRange
	sum     digest
}

func (m *mark) ID() pack.MarkID {
	if m == nil {
		return pack.MarkID{}
	}
	return m.id
}

func (m *mark) next() meta.Offset {
	if m == nil {
		return 0
	}
	return meta.Offset(len(m.records))
}

func (m *mark) digest() uint64 {
	if m == nil {
		return 0
	}
	return uint64(m.sum)
}

func recordOf(l meta.Lineage) uint32 { return l.Generation()<<8 | l.Counter() }
func stateOf(id pack.MarkID) uint32  { return recordOf(id.Lineage)<<8 | uint32(id.Mark) }

// leader archives a lineage. It is absent if its lineage is 0.
type leader struct {
	lineage meta.Lineage
	last    *mark // the newest mark in its log
	// log has the records and the start offset of the log. It is ahead of last if an abandon's
	// survivor lacks the entry of the mark in the bucket.
	log *mark
}

// archive returns the next mark, with the packed ranges that package tiering derives for it.
func (l leader) archive(record, trim, manifest bool) *mark {
	m := &mark{id: pack.MarkID{Lineage: l.lineage, Mark: l.last.ID().Mark + 1}, parent: l.last}
	if l.log != nil {
		m.start, m.records = l.log.start, l.log.records
	}
	if record {
		m.records = append(slices.Clip(m.records), recordOf(l.lineage))
	}
	if trim {
		m.start++
	}
	switch {
	case manifest && l.last != nil:
		m.stored, m.packed = m, l.last.packed
	case manifest:
		m.stored = m
	default:
		if l.last != nil && l.last.stored != nil {
			m.stored, m.packed = l.last.stored, slices.Clip(l.last.stored.packed)
		}
		m.packed = append(m.packed, packedRange{l.lineage, Range{m.stored.next(), m.next()}})
	}
	m.sum = digest(0).add(l.last.digest(), l.log.digest(), uint64(l.lineage), bit(record), bit(trim), bit(manifest))
	return m
}

// slice returns the slice that a leader uploads for the mark. It omits trimmed records.
func (m *mark) slice(shard meta.ShardID) pack.Entry {
	e := pack.Entry{StateLen: 10, StateCRC: stateOf(m.id), Header: pack.Header{
		Shard: shard, Lineage: m.id.Lineage, FirstMark: m.id.Mark, Mark: m.id.Mark, Parent: m.parent.ID(), Stored: m.stored.ID(),
		FirstOffset: max(m.parent.next(), m.start), NextOffset: m.next(), StartOffset: m.start,
	}}
	for o := e.FirstOffset; o < e.NextOffset; o++ {
		e.Blocks = append(e.Blocks, pack.Block{Len: 10, CRC: m.records[o], NextOffset: o + 1})
	}
	return e
}

func cutOf(shard meta.ShardID, lineage meta.Lineage, base *mark) pack.Entry {
	return pack.Entry{Header: pack.Cut(shard, lineage, base.ID(), base.next())}
}

// joined does to entries what [pack.Join] does to slices, if every block is one batch.
func joined(run Run) pack.Entry {
	first := run.Slices[0]
	e := *run.Slices[len(run.Slices)-1]
	e.FirstMark, e.Parent, e.FirstLSN = first.FirstMark, first.Parent, first.FirstLSN
	e.FirstOffset, e.FirstTime, e.LastTime, e.Blocks = e.NextOffset, 0, 0, nil
	for _, s := range run.Slices {
		for i, b := range s.Blocks {
			if b.NextOffset > run.From {
				e.FirstOffset, e.Blocks = min(e.FirstOffset, s.BlockOffset(i)), append(e.Blocks, b)
				e.FirstTime, e.LastTime = e.Blocks[0].LastTime, b.LastTime
			}
		}
	}
	if e.FirstOffset != first.FirstOffset && e.Parent.Lineage != e.Lineage {
		e.Parent = pack.MarkID{}
	}
	if !run.KeepState {
		e.Stateless, e.StateLen, e.StateCRC = true, 0, 0
	}
	return e
}

// object is a pack or the draft of a root. It is immutable.
type object struct {
	key     pack.Key
	entries []pack.Entry
	damaged bool // its slices of the subject cannot be read
	sum     digest
}

func newObject(key pack.Key, entries ...pack.Entry) *object {
	entries = slices.Clone(entries)
	for i := range entries {
		entries[i].Pack = key
	}
	return &object{key: key, entries: entries, sum: digest(0).key(key).entries(entries)}
}

// root is a root with its index. It is immutable.
type root struct {
	pack.Root
	index []pack.Entry
	sum   digest
}

func newRoot(id pack.RootID, serial int8, index []pack.Entry, garbage []pack.Key) *root {
	r := &root{Root: pack.Root{Generation: id.Generation, Number: id.Number}, index: index}
	r.ID[0] = byte(serial)
	counts := map[pack.Key]int{}
	for i := range index {
		counts[index[i].Pack]++
	}
	for key, n := range counts {
		r.Packs = append(r.Packs, pack.Ref{Key: key, Slices: n})
	}
	slices.SortFunc(r.Packs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	slices.SortFunc(garbage, pack.Key.Compare)
	r.Delete = slices.Compact(garbage)
	r.sum = digest(0).key(r.Draft()).entries(index)
	for _, key := range r.Delete {
		r.sum = r.sum.key(key)
	}
	return r
}

func (r *root) digest() uint64 {
	if r == nil {
		return 0
	}
	return uint64(r.sum)
}

// event is a mark or a cut that has reached the bucket. Events are never deleted, so they tell
// what a restore would find if there were no compactor.
type event struct {
	id     pack.MarkID // Mark is 0 for a cut
	target *mark
	upload *object // nil for a manifest or a cut
}

type step uint8

const (
	idle step = iota
	planning
	committing
	publishing
	deleting
)

// compaction is a round in progress.
type compaction struct {
	step   step
	serial int8
	// These are what the catalog said at the start.
	from                *root
	cuts                []event
	abandons, snapshots int8
	snapshot            snapshot

	next   *root
	stages [][]string // left to delete
}

// abandonment is an abandon that has read the catalog and the bucket.
type abandonment struct {
	root *root // nil if none is in progress
	base *mark
}

// cluster is a catalog and the processes around it. It is absent if its generation is 0.
type cluster struct {
	generation uint32
	root       *root
	backup     *root // the root that a backup of the catalog names
	cuts       []event
	base       *mark // of the shard's row
	inherited  bool

	leader, deposed leader
	abandon         abandonment
	rounds          [2]compaction
}

type snapshotState uint8

const (
	noSnapshot snapshotState = iota
	taking
	captured
	kept
)

type snapshot struct {
	state snapshotState
	mark  *mark
}

type life uint8

const (
	alive      life = iota
	rowDeleted      // the tombstone is only in the catalog
	tombstoned
)

// world is a state. Its slices are shared between states, and are copied before they change.
type world struct {
	left budget

	objects   []*object // ascending
	roots     []*root   // the published ones, ascending
	claim     uint32
	marker    uint32 // the highest generation that has one
	served    uint32 // the highest generation that has served
	events    []event
	bystander *mark
	snapshot  snapshot
	life      life
	purged    bool

	clusters [2]cluster // the current one, and the one that it replaced
	restored cluster    // has published its root, and does not serve yet
}

func newWorld(s *scope) world {
	first := newRoot(pack.RootID{Generation: 1, Number: 1}, 0, nil, nil)
	w := world{left: s.budget, roots: []*root{first}, claim: 1, marker: 1, served: 1}
	w.clusters[0] = cluster{generation: 1, root: first, leader: leader{lineage: meta.NewLineage(1, 0)}}
	return w
}

func (w *world) find(key pack.Key) (int, bool) {
	return slices.BinarySearchFunc(w.objects, key, func(o *object, k pack.Key) int { return o.key.Compare(k) })
}

func (w *world) object(key pack.Key) *object {
	if i, found := w.find(key); found {
		return w.objects[i]
	}
	return nil
}

func (w *world) put(o *object) {
	w.remove(o.key)
	i, _ := w.find(o.key)
	w.objects = slices.Insert(slices.Clip(w.objects), i, o)
}

func (w *world) remove(key pack.Key) {
	if i, found := w.find(key); found {
		w.objects = slices.Concat(w.objects[:i], w.objects[i+1:])
	}
}

func (w *world) published(id pack.RootID) *root {
	for _, r := range w.roots {
		if r.Published() == id {
			return r
		}
	}
	return nil
}

func (w *world) exists(id pack.RootID) (bool, error) { return w.published(id) != nil, nil }

func (w *world) record(e event) {
	if i, found := slices.BinarySearchFunc(w.events, e, func(a, b event) int { return a.id.Compare(b.id) }); !found {
		w.events = slices.Insert(slices.Clip(w.events), i, e)
	}
}

func (w *world) damaged(e *pack.Entry) bool {
	o := w.object(e.Pack)
	return o != nil && o.damaged && e.Shard == subject
}

// dataDigest covers all that the checks of reads and restores depend on.
func (w *world) dataDigest() digest {
	c := &w.clusters[0]
	d := digest(0).add(uint64(w.claim), uint64(w.marker), uint64(w.served), w.bystander.digest(), uint64(w.snapshot.state), w.snapshot.mark.digest(),
		uint64(w.life), bit(w.purged), uint64(c.generation), c.base.digest(), uint64(c.leader.lineage), c.leader.last.digest(), c.leader.log.digest())
	for _, o := range w.objects {
		d = d.add(uint64(o.sum), bit(o.damaged))
	}
	for _, r := range w.roots {
		d = d.add(r.digest())
	}
	return d.events(w.events)
}

func (d digest) events(events []event) digest {
	for _, e := range events {
		d = d.add(uint64(e.id.Lineage), e.target.digest())
	}
	return d.add(uint64(len(events)))
}

func (w *world) digest(data digest) digest {
	l := w.left
	var counts uint64
	for _, n := range [...]int8{l.Records, l.Commands, l.Trims, l.Segments, l.Duplicates, l.Rounds, l.Crashes, l.Omissions, l.LostEntries,
		l.Damages, l.Snapshots, l.Abandons, l.Deletes, l.Restores, l.Backups} {
		counts = counts<<4 | uint64(n)
	}
	return data.add(counts).cluster(&w.clusters[0]).cluster(&w.clusters[1]).cluster(&w.restored)
}

func (d digest) cluster(c *cluster) digest {
	if d = d.add(uint64(c.generation)); c.generation == 0 {
		return d
	}
	d = d.add(c.root.digest(), c.backup.digest(), c.base.digest(), bit(c.inherited), c.abandon.root.digest(), c.abandon.base.digest()).events(c.cuts)
	for _, l := range [...]leader{c.leader, c.deposed} {
		d = d.add(uint64(l.lineage), l.last.digest(), l.log.digest())
	}
	var rounds uint64 // The sum does not depend on which compactor runs which round.
	for i := range c.rounds {
		if r := &c.rounds[i]; r.step != idle {
			rounds += uint64(digest(0).add(uint64(r.step), uint64(r.serial), r.from.digest(), uint64(r.abandons), uint64(r.snapshots),
				uint64(r.snapshot.state), r.snapshot.mark.digest(), r.next.digest()).events(r.cuts).stages(r.stages))
		}
	}
	return d.add(rounds)
}

func (d digest) stages(stages [][]string) digest {
	for _, keys := range stages {
		d = d.add(uint64(len(keys)), uint64(keys[0][len(keys[0])-1]))
	}
	return d
}
