package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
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
	return b.describe(ctx, id, describeTimeout, b.archiver.Newest)
}

func (b *Broker) describe(ctx context.Context, id meta.ShardID, storeTimeout time.Duration, newest func(context.Context, catalog.ShardRow) (*tiering.Manifest, error)) (Description, error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return Description{}, err
	}
	d := Description{Row: row, Self: b.self}
	s := b.shards.find(id)
	if s != nil {
		s.describe(&d)
		// Nobody may be trying to lead just now, who would know what it waits for.
		if away := b.placer.away(row); len(d.Copy.Waiting) == 0 && 2*len(away) >= len(row.Members) {
			d.Copy.Waiting = away
		}
	}
	looking, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if d.Archive, err = newest(looking, row); err != nil {
		return d, fmt.Errorf("shard %s: reading its manifest from the object store: %w", id, err)
	}
	return d, nil
}

// describeTimeout bounds the wait for the object store in [Broker.Describe]. It is shorter
// than the time that a broker waits for another's description.
const describeTimeout = 3 * time.Second

// Source names the data from which an abandoned shard continues.
type Source = repair.Source

// The sources of an abandoned shard.
const (
	FromCopy    = repair.FromCopy
	FromBucket  = repair.FromBucket
	FromNothing = repair.FromNothing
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

// surveyReplicas asks all registered brokers what they hold of a shard. One that does not answer
// holds nothing, as far as anybody can say.
func surveyReplicas(ctx context.Context, b *Broker, d Description) []repair.Copy {
	var list []repair.Copy
	if d.Held {
		list = append(list, repair.Copy{
			Member: b.self, Whole: !d.Copy.Stranger && d.Copy.Role < replica.Stopped,
			Lineage: d.Copy.Lineage, Epoch: d.Copy.LastEpoch, Last: d.Copy.Last,
		})
	}
	others := slices.DeleteFunc(slices.Clone(b.registry.All()), func(r catalog.BrokerRow) bool { return r.ID == b.self.Broker })
	return append(list, repair.SurveyAll(ctx, b.opts.Cluster.Survey, others, d.Row.ID, b.opts.Logger)...)
}

// Abandon is the operator's word that a shard goes on without its members: in the
// next lineage, from the furthest of all copies and the bucket. lost must name the
// storage id of every member whose copy is not there, whole. It is refused while the
// members could still elect a leader. With dryRun it only says what would happen. Where
// another broker has the furthest copy the error is a [meta.NotLeader] that names it:
// that one must be asked.
func (b *Broker) Abandon(ctx context.Context, id meta.ShardID, lost []meta.StorageID, dryRun bool) (a Abandoned, err error) {
	for range abandonAttempts {
		if a, err = b.abandon(ctx, id, lost, dryRun); !errors.Is(err, errOvertaken) {
			break
		}
	}
	return a, err
}

// abandonAttempts is how often an abandon starts again because its shard or the packs have changed. A client that
// waits for the shard causes attempts at an election, and each changes the shard's row.
const abandonAttempts = 3

var errOvertaken = meta.Errorf(meta.ErrConflict, "the shard or the index of packs has changed meanwhile: try again")

func (b *Broker) abandon(ctx context.Context, id meta.ShardID, lost []meta.StorageID, dryRun bool) (Abandoned, error) {
	root, err := b.publishedRoot(ctx)
	if err != nil {
		return Abandoned{}, err
	}
	d, err := b.describe(ctx, id, leadTimeout, b.archiver.CompleteNewest)
	if err != nil {
		return Abandoned{}, err
	}
	copies := surveyReplicas(ctx, b, d)
	var local *replica.Status
	if d.Held {
		local = &d.Copy
	}
	if err := repair.CheckAbandon(d.Row, b.self, local, copies, lost); err != nil {
		return Abandoned{}, err
	}
	if best := repair.Furthest(d.Row, copies); best.Last > 0 && best.Member != b.self {
		return Abandoned{}, b.named(&meta.NotLeader{Leader: best.Member.Broker})
	}
	a := Abandoned{Old: d.Row.Lineage, Committed: d.Row.Committed, GivenUp: d.Row.Members}
	var base catalog.Base
	var held replica.Status
	if s := b.shards.find(id); s != nil {
		held = s.survivor(d.Archive)
	}
	switch a.Source, base = repair.ChooseSource(held, d.Archive); a.Source {
	case FromCopy:
		a.KeptLSN, a.Next = held.Last, held.Next
		a.GivenUp = slices.DeleteFunc(slices.Clone(a.GivenUp), func(m meta.Member) bool { return m == b.self })
	case FromBucket:
		a.KeptLSN, a.Next = base.Through, d.Archive.NextOffset
	}
	next := b.abandonment(d.Row, root, held, d.Archive)
	row, err := catalog.Abandoned(d.Row, next)
	if err != nil {
		return Abandoned{}, err
	}
	a.New = row.Lineage
	if dryRun {
		return a, nil
	}
	if s := b.shards.find(id); s != nil && a.Source != FromCopy {
		s.discardCorrupt()
	}
	if row, err = b.opts.Catalog.Shards().Abandon(ctx, d.Row, next); err != nil {
		if errors.Is(err, meta.ErrConflict) {
			err = fmt.Errorf("%w: %v", errOvertaken, err)
		}
		return Abandoned{}, err
	}
	a.New = row.Lineage
	b.opts.Logger.Warn("abandoned a shard at an operator's request", "shard", id.String(), "from", string(a.Source),
		"kept LSN", a.KeptLSN, "next offset", a.Next, "given up", fmt.Sprint(a.GivenUp), "lineage", a.New)
	s, err := b.shard(ctx, id)
	if err != nil {
		return a, err
	}
	s.resignBefore(row.Lineage)
	err = s.lead(ctx)
	if Waits(err) { // an attempt that was under way went by the old row
		err = s.lead(ctx)
	}
	if err == nil {
		if failed := b.noteLostClose(ctx, id); failed != nil {
			b.opts.Logger.Warn("checking whether an abandon has lost the close of a shard failed", "shard", id.String(), "error", failed)
		}
	}
	return a, err
}

// noteLostClose corrects the row of a closed stream if one of its shards takes records again.
func (b *Broker) noteLostClose(ctx context.Context, id meta.ShardID) error {
	row, err := b.opts.Catalog.Stream(ctx, id.Stream)
	if err != nil || row.Incarnation != id.Incarnation || !row.Config.Closed {
		return err
	}
	if ends, err := b.CheckTail(ctx, id); err != nil || ends.Closed {
		return err
	}
	defer b.streams.Forget(id.Stream)
	return b.opts.Catalog.Streams().NoteOpen(ctx, row)
}

// succeed re-forms the shard under this directory's new storage id, from the
// furthest of its copy and the bucket: an acknowledged record may have reached the
// bucket and not the disk.
func (s *shard) succeed(ctx context.Context, row catalog.ShardRow) (catalog.ShardRow, error) {
	root, err := s.b.publishedRoot(ctx)
	if err != nil {
		return row, err
	}
	manifest, err := s.archive.CompleteManifest(ctx, row)
	if err != nil {
		return row, err
	}
	var held replica.Status
	if local := s.b.shards.find(s.id); local != nil { // s itself may not be in the table yet.
		held = local.survivor(manifest)
	}
	return s.b.opts.Catalog.Shards().Abandon(ctx, row, s.b.abandonment(row, root, held, manifest))
}

// abandonment describes the lineage that continues from the local replica and the newest manifest.
// If the cluster has packs, it includes a cut. The root must have been read before the manifest, so
// that the abandon fails if a round may have dropped the manifest's slice in between.
func (b *Broker) abandonment(row catalog.ShardRow, root catalog.PackRoot, held replica.Status, manifest *tiering.Manifest) catalog.Abandonment {
	source, base := repair.ChooseSource(held, manifest)
	a := catalog.Abandonment{Survivor: b.self, Boot: b.boot, Base: base, Shared: repair.SharedEnd(row, b.self, held, base)}
	if source == repair.FromCopy {
		a.Kept = held.Next
	}
	if !root.IsZero() || b.opts.Store.Ownership().HasPacks() || manifest != nil && (manifest.Derived || len(manifest.Packed) > 0) {
		a.Root, a.Continues = &root, cmp.Or(base, row.Base)
	}
	return a
}

// Waits reports whether an error is a shard that waits for copies.
func Waits(err error) bool {
	var q *meta.NoQuorum
	return errors.As(err, &q)
}

// describe adds the state of the replica to a description.
func (s *shard) describe(d *Description) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.Held, d.Copy, d.Alarm = true, s.core().Status(), s.alarm
	s.describeCorruption(&d.Copy)
	if c := s.corrupt(); c != nil && d.Copy.Last >= c.First {
		// An abandon compares logs by their ends, and this one saves nothing beyond here.
		d.Copy.Last, d.Copy.LastEpoch = c.First-1, s.durable.Vector().EpochAt(c.First-1)
	}
}

// resignBefore ends a leadership in an earlier lineage.
func (s *shard) resignBefore(lineage meta.Lineage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil && s.durable.Lineage() < lineage { // it may still lead the old lineage, without a quorum
		s.step(replica.Resign{Reason: meta.Errorf(meta.ErrUnavailable, "shard %s continues in a new lineage: try again", s.id)})
		if s.others != nil {
			s.others.led = nil
		}
	}
}
