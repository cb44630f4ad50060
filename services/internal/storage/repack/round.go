package repack

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

const (
	// auditRounds is after how many intervals a round looks at everything again: a day by default.
	auditRounds = 144
	// purgingRounds is the same while deleted streams wait for their packs to age: an hour by default.
	purgingRounds = 6
)

// round is one round of a compactor, which holds the turn.
type round struct {
	*Compactor
	whole  bool // read the index even if nothing seems to have changed
	again  bool // urgent work is left
	behind bool // packs are left that exceed the limit of one round
	// waitingSince is when the oldest of those was uploaded.
	waitingSince meta.Micros

	now       meta.Micros
	state     catalog.PackState
	notes     noteSummary
	inherited uint32           // the objects of generations below this one belong to this cluster too
	floor     meta.Incarnation // streams from this incarnation on were created after the restore
	listed    map[pack.Key]pack.Ref

	packs      map[pack.Key]pack.Ref // every pack whose entries the round has
	unreadable map[pack.Key]error    // the packs that are left out

	index   index
	found   [][]pack.Entry // the read-only directories of the packs that the index lacks
	in      plan.Input     // without slices, pins and fates
	windows []window
	totals  *plan.Totals

	written        []writtenPack
	writtenEntries int // how many of their entries are in memory

	deleted  table[deletion] // by incarnation
	unproven bool            // some tombstone could not be read
	purging  bool            // the next index has unneeded slices of deleted streams
	unnoted  []catalog.Purge // it has slices of these, which have no notes
	unowned  unowned

	suspects []catalog.Damage
	retired  map[pack.Key]bool    // the packs that are replaced, because some part of them is damaged or has moved into a segment
	reduced  map[place]pack.Entry // see dropUnpacked
	repaired map[place]bool       // see dropRepaired
	rescued  map[pack.Key]bool    // see deletes.rescued
	// awaited has the packs whose damaged slices were judged, and is true if a shard still needs any of them.
	awaited  map[pack.Key]bool
	rootless bool // the root is lost, and all packs are indexed again
	survey   bool // slices may be lost, and it is not known whose
}

// settled is the input of a round that left nothing to do. The same input needs no round
// until packs have aged.
type settled struct {
	until     time.Time
	snapshots []catalog.SnapshotRow
	notes     noteSummary
	inherited uint32
}

func (r *round) run(ctx context.Context) error {
	if err := r.read(ctx); err != nil || r.state.Root.IsZero() {
		return err
	}
	if r.idle() {
		// Readers, abandons and a restore all depend on the published copy.
		if published, err := r.opts.Store.PackIndex().HasRoot(ctx, r.root.Published()); published || err != nil {
			return err
		}
	}
	if err := r.opts.Store.Ownership().CheckClaim(ctx); err != nil {
		return err
	}
	err := r.openRoot(ctx, r.state.Root)
	if errors.Is(err, errRootLost) {
		err = r.rebuildRoot(ctx, err)
	}
	if err != nil {
		return err
	}
	audit := r.audited.IsZero() || time.Since(r.audited) >= auditRounds*r.opts.Interval
	if audit || r.whole {
		r.damaged = nil // An operator may have put objects back.
	}
	if audit || r.whole || len(r.suspects) > 0 || r.lacksObjects() {
		r.contents = nil
	}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	if err := r.examine(ctx, audit); err != nil {
		return err
	}
	proposed, err := r.rewrite(ctx)
	if err != nil {
		return err
	}
	if err := r.advance(ctx); err != nil {
		return err
	}
	r.reportPacks()
	if err := r.updateSuspects(ctx); err != nil {
		return err
	}
	if err := r.opts.Catalog.Packs().ClearCuts(ctx, r.state.Cuts); err != nil {
		return err
	}
	if err := r.trackPurges(ctx); err != nil {
		return err
	}
	r.scheduleDeletes(audit)
	r.unfold(ctx)
	if audit {
		r.reportUnowned()
		r.audited = time.Now()
	}
	r.settled = settled{}
	if !r.in.Frozen && !proposed && len(r.unreadable)+len(r.damaged) == 0 && !r.unproven {
		r.settle()
	}
	return nil
}

// prepare decides which packs the round has, and finds their damage.
func (r *round) prepare(ctx context.Context) error {
	if err := r.checkIndex(ctx); err != nil {
		return err
	}
	if err := r.findPacks(ctx); err != nil {
		return err
	}
	if err := r.storeCuts(ctx); err != nil {
		return err
	}
	for _, err := range r.unreadable {
		if r.rootless && !lost(err) && !errors.Is(err, errGone) {
			return err // No later round would add a pack of an earlier generation to the root.
		}
	}
	if err := r.checkPacks(ctx); err != nil {
		return err
	}
	if err := r.rescue(ctx); err != nil {
		return err
	}
	return r.readInput(ctx)
}

// read reads the catalog and then lists the packs. A pack that the listing shows is judged by
// snapshots that are no older than the guard of the commit.
func (r *round) read(ctx context.Context) (err error) {
	r.now = meta.MicrosOf(r.opts.Now())
	if r.state, err = r.opts.Catalog.Packs().State(ctx); err != nil || r.state.Root.IsZero() {
		return err
	}
	if err := r.summarizeNotes(ctx); err != nil {
		return err
	}
	if err := r.readSuspects(ctx); err != nil {
		return err
	}
	inherited, err := r.opts.Catalog.Restore().Inherited(ctx)
	if err != nil {
		return err
	}
	r.inherited = inherited.Generation()
	refs, err := r.opts.Store.PackIndex().ListPacks(ctx, pack.Folder)
	r.listed = make(map[pack.Key]pack.Ref, len(refs))
	for _, ref := range refs {
		r.listed[ref.Key] = ref
	}
	return err
}

// idle reports whether the round would find nothing to do.
func (r *round) idle() bool {
	s := &r.settled
	return !r.whole && time.Now().Before(s.until) && r.named == r.state.Root && r.inherited == s.inherited &&
		slices.Equal(r.state.Snapshots, s.snapshots) && r.notes == s.notes &&
		len(r.state.Cuts)+len(r.unknown())+len(r.suspects) == 0 && !r.lacksObjects() && !r.deletes.reappeared(r.listed)
}

func (r *round) settle() {
	r.settled = settled{r.audited.Add(auditRounds * r.opts.Interval), r.state.Snapshots, r.notes, r.inherited}
	if r.purging || r.purges.open > 0 {
		r.settled.until = time.Now().Add(purgingRounds * r.opts.Interval)
	}
}

// foreign reports whether an object belongs to another cluster, which may still be running.
func (r *round) foreign(key pack.Key) bool {
	own := r.state.Root.Generation
	return key.Generation != own && key.Generation >= min(r.inherited, own)
}

// unknown returns the listed objects that the root does not name and this round may dispose of.
// It leaves those that were written for a root after the next one: a round of another compactor
// may commit them. Those for the next root are lost to it if this round commits.
func (r *round) unknown() (refs []pack.Ref) {
	parts := make(map[pack.Key]bool, len(r.root.Parts))
	for _, p := range r.root.Parts {
		parts[p.Key] = true
	}
	for key, ref := range r.listed {
		later := key.Kind != pack.Uploaded && key.Generation == r.root.Generation && key.Number > r.root.Number+1
		ours := !r.foreign(key) || r.rootless && key.Kind.IsPack() && key.Generation < r.root.Generation
		if !later && ours && !r.root.Knows(key) && !parts[key] && key != r.root.Draft() {
			refs = append(refs, ref)
		}
	}
	slices.SortFunc(refs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	return refs
}

// readInput collects what the plan needs to know for all windows.
func (r *round) readInput(ctx context.Context) error {
	r.in = plan.Input{
		Foreign: r.foreign, Damaged: r.isDamaged, Now: r.now, Limits: r.opts.Limits,
		Frozen: r.rootless, // The listing may have omitted a pack with cuts.
		// A pack's damaged slice may be in another window.
		Retire:  func(key pack.Key) bool { return r.retired[key] || r.damaged[key] != nil },
		Written: func(key pack.Key) meta.Micros { return r.packs[key].Time },
	}
	for _, p := range r.root.Packs {
		if ref, ok := r.packs[p.Key]; ok {
			r.in.Packs = append(r.in.Packs, ref)
		}
	}
	var namespaces []catalog.NamespaceRow
	for after, more := "", true; more; more = after != "" {
		rows, next, err := r.opts.Catalog.Namespaces().List(ctx, "", after, 0)
		if err != nil {
			return err
		}
		namespaces, after = append(namespaces, rows...), next
	}
	cluster, err := r.opts.Catalog.Cluster(ctx)
	r.floor, r.in.Retention = cluster.Floor, r.retention(namespaces)
	return err
}

// retention returns the function that finds the limits of a slice's stream.
func (r *round) retention(namespaces []catalog.NamespaceRow) func(*pack.Entry) plan.Retention {
	defaults := make(map[string]catalog.StreamConfig, len(namespaces))
	for _, n := range namespaces {
		defaults[n.Name] = n.Config.Defaults
	}
	return func(e *pack.Entry) plan.Retention {
		row, _ := catalog.DecodeStream(e.Row) // A cut has no row, and is joined with nothing.
		c := row.Config.Over(defaults[e.Shard.Stream.Namespace]).Over(r.opts.Defaults)
		return plan.Retention{Age: c.RetentionAge, Bytes: uint64(c.RetentionBytes), Records: uint64(c.RetentionRecords)}
	}
}

// advance commits and publishes the next root, unless it would say the same as this one.
func (r *round) advance(ctx context.Context) error {
	result, err := r.finish(ctx)
	if err != nil {
		return err
	}
	id, err := r.opts.Store.PackIndex().NewKey(pack.Draft, r.root.Number+1)
	if err != nil {
		return err
	}
	next := &pack.Root{Generation: id.Generation, Number: id.Number, ID: id.ID, Time: r.now}
	garbage := map[pack.Key]bool{}
	next.Packs = r.keptPacks(result, garbage)
	for _, ref := range r.unknown() {
		if !ref.Key.Kind.IsPack() {
			garbage[ref.Key] = true
		}
	}
	if next.Parts, err = r.storeIndex(ctx, result, garbage); err != nil {
		return err
	}
	if !r.rootless && len(garbage) == 0 && slices.Equal(next.Packs, r.root.Packs) && slices.Equal(next.Parts, r.root.Parts) {
		return nil
	}
	if r.named.Upload != "" && !r.rootless {
		garbage[r.root.Draft()] = true
	}
	for _, key := range r.root.Delete {
		_, rescued := r.packs[key] // The plan has decided about it again.
		if _, listed := r.listed[key]; !rescued && (listed || !r.deletes.gone[key]) {
			garbage[key] = true
		}
	}
	next.Delete = slices.SortedFunc(maps.Keys(garbage), pack.Key.Compare)
	return r.commitRoot(ctx, r.state, next)
}

// keptPacks returns the packs of the next root, and adds those that it drops to garbage.
func (r *round) keptPacks(result plan.Result, garbage map[pack.Key]bool) (kept []pack.Ref) {
	for _, key := range slices.SortedFunc(maps.Keys(r.packs), pack.Key.Compare) {
		ref := r.packs[key]
		if ref.Slices == 0 && !ref.Partial && r.foreign(key) { // It has been given up.
			continue
		}
		if _, drop := slices.BinarySearchFunc(result.Delete, key, pack.Key.Compare); drop || ref.Slices == 0 {
			if !ref.Partial {
				garbage[key] = true
				continue
			}
			ref.Slices = 0 // It may hold slices that no header shows, so the object stays.
		}
		if !ref.Partial || ref.Slices > 0 || !errors.Is(r.unreadable[key], errGone) {
			kept = append(kept, ref)
		}
	}
	return kept
}
