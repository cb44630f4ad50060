package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Description is what this broker, the catalog and the bucket know of a shard.
type Description struct {
	Row     catalog.ShardRow
	Self    meta.Member
	Held    bool // this broker holds a copy; Copy and Alarm say what it is
	Copy    replica.Status
	Alarm   error
	Archive *tiering.Manifest // nil: nothing is archived
}

// Describe looks at a shard and changes nothing. If only the object store fails, or takes
// longer than a few seconds, the rest of the description is returned with the error.
func (b *Broker) Describe(ctx context.Context, id meta.ShardID) (Description, error) {
	return b.describe(ctx, id, describeTimeout)
}

func (b *Broker) describe(ctx context.Context, id meta.ShardID, storeTimeout time.Duration) (Description, error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return Description{}, err
	}
	d := Description{Row: row, Self: b.self}
	s := b.shards.find(id)
	if s != nil {
		s.mu.Lock()
		d.Held, d.Copy, d.Alarm = true, s.core().Status(), s.alarm
		s.describeCorruption(&d.Copy)
		if c := s.corrupt(); c != nil && d.Copy.Last >= c.First {
			// An abandon compares logs by their ends, and this one saves nothing beyond here.
			d.Copy.Last, d.Copy.LastEpoch = c.First-1, s.durable.Vector().EpochAt(c.First-1)
		}
		s.mu.Unlock()
		// Nobody may be trying to lead just now, who would know what it waits for.
		if away := b.away(row); len(d.Copy.Waiting) == 0 && 2*len(away) >= len(row.Members) {
			d.Copy.Waiting = away
		}
	}
	looking, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if d.Archive, err = b.archiver.Newest(looking, row); err != nil {
		return d, fmt.Errorf("shard %s: reading its manifest from the object store: %w", id, err)
	}
	return d, nil
}

// describeTimeout bounds the wait for the object store in [Broker.Describe]. It is shorter
// than the time that a broker waits for another's description.
const describeTimeout = 3 * time.Second

// Source says where an abandoned shard goes on from.
type Source string

// The sources, best first: whichever reaches furthest.
const (
	FromCopy    Source = "copy"
	FromBucket  Source = "bucket"
	FromNothing Source = "nothing"
)

// Abandoned says what an abandon keeps and gives up.
type Abandoned struct {
	Old, New  meta.Lineage
	Source    Source
	KeptLSN   meta.LSN    // the last one kept
	Next      meta.Offset // what lay at this offset and above is given up
	Committed meta.LSN    // the row had been committed at least to here
	GivenUp   []meta.Member
}

// Copy is what a broker holds of a shard, as far as an abandon must know.
type Copy struct {
	Member  meta.Member
	Whole   bool // it would count, were it a member's
	Lineage meta.Lineage
	Epoch   meta.Epoch // of its last entry
	Last    meta.LSN   // its last entry
}

// copies asks all registered brokers what they hold of a shard. One that does not answer
// holds nothing, as far as anybody can say.
func (b *Broker) copies(ctx context.Context, d Description) []Copy {
	var list []Copy
	if d.Held {
		list = append(list, Copy{
			Member: b.self, Whole: !d.Copy.Stranger && d.Copy.Role < replica.Stopped,
			Lineage: d.Copy.Lineage, Epoch: d.Copy.LastEpoch, Last: d.Copy.Last,
		})
	}
	if b.opts.Cluster == nil {
		return list
	}
	near := b.registry.All()
	found := make([]*Copy, len(near))
	var all sync.WaitGroup // together, so that brokers that hang cost one timeout between them
	for i, row := range near {
		if row.ID == b.self.Broker {
			continue
		}
		all.Go(func() {
			c, err := b.opts.Cluster.Survey(ctx, row, d.Row.ID)
			if err != nil {
				b.opts.Logger.Warn("a broker does not say what it holds of a shard", "broker", row.ID, "shard", d.Row.ID.String(), "error", err)
				return
			}
			found[i] = c
		})
	}
	all.Wait()
	for _, c := range found {
		if c != nil {
			list = append(list, *c)
		}
	}
	return list
}

// furthest is the replica that an abandoned shard should go on from. Of those that reach
// equally far it is the leader's, which may still be appending, and otherwise the first in
// the list, which begins with this broker's.
func furthest(row catalog.ShardRow, list []Copy) (best Copy) {
	for _, c := range list {
		if c.Lineage == row.Lineage && (replica.Better(c.Epoch, c.Last, best.Epoch, best.Last) || c.Member == row.Leader && c.Epoch == best.Epoch && c.Last == best.Last) {
			best = c
		}
	}
	return best
}

// Abandon is the operator's word that a shard goes on without its members: in the
// next lineage, from the furthest of all copies and the bucket. lost must name the
// storage id of every member whose copy is not there, whole. It is refused while the
// members could still elect a leader. With dryRun it only says what would happen. Where
// another broker has the furthest copy the error is a [meta.NotLeader] that names it:
// that one must be asked.
func (b *Broker) Abandon(ctx context.Context, id meta.ShardID, lost []meta.StorageID, dryRun bool) (Abandoned, error) {
	d, err := b.describe(ctx, id, leadTimeout)
	if err != nil {
		return Abandoned{}, err
	}
	copies := b.copies(ctx, d)
	if err := b.mayAbandon(d, copies, lost); err != nil {
		return Abandoned{}, err
	}
	if best := furthest(d.Row, copies); best.Last > 0 && best.Member != b.self {
		return Abandoned{}, b.named(&meta.NotLeader{Leader: best.Member.Broker})
	}
	a := Abandoned{Old: d.Row.Lineage, Committed: d.Row.Committed, GivenUp: d.Row.Members}
	var base catalog.Base
	held := b.survivor(id, d.Archive)
	switch a.Source, base = goOnFrom(held, d.Archive); a.Source {
	case FromCopy:
		a.KeptLSN, a.Next = held.Last, held.Next
		a.GivenUp = slices.DeleteFunc(slices.Clone(a.GivenUp), func(m meta.Member) bool { return m == b.self })
	case FromBucket:
		a.KeptLSN, a.Next = base.Through, d.Archive.NextOffset
	}
	next := catalog.Abandonment{Survivor: b.self, Boot: b.boot, Base: base, Shared: sharedEnd(d.Row, b.self, held, base)}
	row, err := catalog.Abandoned(d.Row, next)
	if err != nil {
		return Abandoned{}, err
	}
	a.New = row.Lineage
	if dryRun {
		return a, nil
	}
	if a.Source != FromCopy {
		b.discardCorrupt(id)
	}
	if row, err = b.opts.Catalog.Abandon(ctx, d.Row, next); err != nil {
		return Abandoned{}, err
	}
	a.New = row.Lineage
	b.opts.Logger.Warn("shard abandoned on an operator's word", "shard", id.String(), "from", string(a.Source),
		"kept LSN", a.KeptLSN, "next offset", a.Next, "given up", fmt.Sprint(a.GivenUp), "lineage", a.New)
	s, err := b.shard(ctx, id)
	if err != nil {
		return a, err
	}
	s.mu.Lock()
	if s.gone == nil && s.durable.Lineage() < row.Lineage { // it may still lead the old lineage, without a quorum
		s.step(replica.Resign{Reason: meta.Errorf(meta.ErrUnavailable, "shard %s goes on in a new lineage: try again", id)})
		if s.others != nil {
			s.others.led = nil
		}
	}
	s.mu.Unlock()
	err = s.lead(ctx)
	if Waits(err) { // an attempt that was under way went by the old row
		err = s.lead(ctx)
	}
	return a, err
}

// goOnFrom chooses what a shard is re-formed from: the furthest of this broker's
// copy (the zero Status when it holds none) and the bucket's newest manifest. The
// base names that manifest also when the copy goes further, since only the base
// tells the next lineage what the bucket holds of those before.
func goOnFrom(held replica.Status, manifest *tiering.Manifest) (Source, catalog.Base) {
	var base catalog.Base
	if manifest != nil && manifest.ArchivedEnd > 1 {
		base = archive.BaseOf(manifest)
	}
	switch {
	case held.Last > 0 && held.Last >= base.Through:
		return FromCopy, base
	case !base.IsZero():
		return FromBucket, base
	default:
		return FromNothing, base
	}
}

// mayAbandon refuses what would give up a shard that can still be served, and an
// operator's word that doesn't cover every member.
func (b *Broker) mayAbandon(d Description, copies []Copy, lost []meta.StorageID) error {
	if d.Row.State != catalog.ShardServed {
		return meta.Invalidf("shard %s is %s: it waits for nobody, there is nothing to abandon", d.Row.ID, d.Row.State)
	}
	there := 0
	whole := func(m meta.Member) bool {
		// A member that never held anything of the shard counts as empty.
		return m == b.self && !d.Held || slices.ContainsFunc(copies, func(c Copy) bool { return c.Member == m && c.Whole })
	}
	for _, m := range d.Row.Members {
		if whole(m) {
			there++
		}
	}
	if there > len(d.Row.Members)/2 {
		if d.Copy.Serving {
			return meta.Invalidf("shard %s is being served by this broker: there is nothing to abandon", d.Row.ID)
		}
		return meta.Invalidf("shard %s: %d of its %d members are there and whole, enough to elect a leader; an append or a read makes one lead", d.Row.ID, there, len(d.Row.Members))
	}
	var missing []string
	for _, m := range d.Row.Members {
		if !whole(m) && !slices.Contains(lost, m.Storage) {
			missing = append(missing, fmt.Sprintf("%s/%s", m.Broker, m.Storage))
		}
	}
	if len(missing) > 0 {
		return meta.Invalidf("shard %s waits for %s: bring it back, or say by its storage id (after the slash) that it is lost for good", d.Row.ID, strings.Join(missing, ", "))
	}
	for _, id := range lost {
		if !slices.ContainsFunc(d.Row.Members, func(m meta.Member) bool { return m.Storage == id }) {
			return meta.Invalidf("storage %s is no member of shard %s: `varve shard describe` shows who is", id, d.Row.ID)
		}
	}
	return nil
}

// Waits reports whether an error is a shard that waits for copies.
func Waits(err error) bool {
	var q *meta.NoQuorum
	return errors.As(err, &q)
}
