package adminapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// Backup holds the operations on damage in the bucket, and on what a restore has left to the operator.
type Backup struct{ *state }

type (
	// Damage is a damaged shard, pack or snapshot.
	Damage = catalog.Damage
	// LeftOut is a stream that a restore left out.
	LeftOut = catalog.LeftOut
)

// maxBackupItems bounds the lists in requests and responses.
const maxBackupItems = 1000

// Bucket describes the cluster's bucket.
type Bucket struct {
	URL, Cluster string
	Damage       []Damage
	More         bool
}

// DescribeBucket names the bucket and lists the known damage.
func (s Backup) DescribeBucket(ctx context.Context, by api.Caller) (Bucket, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return Bucket{}, err
	}
	all, err := health.KnownDamage(ctx, s.catalog)
	n := min(len(all), maxBackupItems)
	id, _, _ := strings.Cut(s.broker.ClusterName(), ".")
	return Bucket{s.broker.Store().Bucket().Location(), id, all[:n], len(all) > n}, err
}

// RepairDamageRequest names a shard, or else an object.
type RepairDamageRequest struct {
	Shard  *ShardName
	Object string
	Apply  bool
}

// RepairDamage repairs a shard, also an internal one, or gives up an object that is known to be lost.
func (s Backup) RepairDamage(ctx context.Context, by api.Caller, r RepairDamageRequest) (out Repair, err error) {
	defer s.core.Complete(ctx, &err)
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return out, err
	}
	access.Note(ctx, "dry_run", !r.Apply)
	if r.Shard == nil {
		return out, s.giveUp(ctx, r.Object, r.Apply)
	}
	id, err := r.Shard.id()
	if err != nil {
		return out, err
	}
	access.Changes(ctx, id.Stream.String())
	out, err = s.broker.Archiver().RepairWith(ctx, id, archive.RepairOptions{Apply: r.Apply, GiveUpGaps: true})
	out.Gaps = out.Gaps[:min(len(out.Gaps), maxRepairGaps)]
	return api.OrForward(s.core, by, out, err, func(leader Forwarder) (Repair, error) {
		return leader.RepairDamage(ctx, r)
	})
}

func (s Backup) giveUp(ctx context.Context, object string, apply bool) error {
	notes, err := s.catalog.Damage().Objects(ctx)
	i := slices.IndexFunc(notes, func(d Damage) bool { return d.Object == object && d.State != catalog.DamageSuspected })
	if i < 0 {
		return cmp.Or(err, meta.Errorf(meta.ErrNotFound, "object %.200q is not known to be lost", object))
	}
	access.Changes(ctx, object)
	if !apply {
		return nil
	}
	notes[i].State = catalog.DamageGivenUp
	return errors.Join(s.catalog.Damage().Note(ctx, notes[i]), s.catalog.Packs().RequestRound(ctx))
}

// ConfirmSettings ends the suspension of expiry after a restore.
func (s Backup) ConfirmSettings(ctx context.Context, by api.Caller) (err error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return err
	}
	defer s.core.Save(ctx, &err, nil)
	return s.catalog.Restore().SetUnconfirmed(ctx, "")
}

// LeftOut returns one page of left-out streams and the token of the next page, which is empty at the end.
func (s Backup) LeftOut(ctx context.Context, by api.Caller, pageToken string) ([]LeftOut, string, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, "", err
	}
	streams, next, err := s.catalog.LeftOutStreams().Page(ctx, pageToken, maxBackupItems)
	return withoutInternal(streams), next, err
}

// Adopt takes left-out streams into the cluster. It returns how many, and the losses that were accepted.
func (s Backup) Adopt(ctx context.Context, by api.Caller, names []string, acceptLoss bool) (_ int, losses []string, err error) {
	if err := s.authorizeSelection(ctx, by, names); err != nil {
		return 0, nil, err
	}
	defer s.core.Save(ctx, &err, nil)
	access.Note(ctx, "accept_loss", acceptLoss)
	streams, lost, err := planner.Adopt(ctx, s.catalog, s.broker.Store(), s.broker.Journal(), names, acceptLoss)
	for _, loss := range lost[:min(len(lost), maxBackupItems)] {
		losses = append(losses, loss.String())
	}
	return len(withoutInternal(streams)), losses, err
}

// Purge deletes left-out streams, and returns how many. It and its repetitions fail until the bucket has recorded that.
func (s Backup) Purge(ctx context.Context, by api.Caller, names []string) (int, error) {
	if err := s.authorizeSelection(ctx, by, names); err != nil {
		return 0, err
	}
	streams, err := planner.Purge(ctx, s.catalog, names)
	if err != nil && !errors.Is(err, meta.ErrNotFound) {
		return 0, err
	}
	streams = withoutInternal(streams)
	unconfirmed := s.hideCopies(ctx, streams)
	if !s.broker.Journal().Save(ctx) {
		return 0, api.Unrecorded("the left-out streams that matched are purged")
	}
	if unconfirmed != nil {
		return 0, api.OutcomeUnknown(unconfirmed)
	}
	return len(streams), err
}

// hideCopies returns once no broker serves the copies that feeds have of purged streams.
func (s Backup) hideCopies(ctx context.Context, purged []LeftOut) error {
	if len(purged) == 0 {
		return nil
	}
	feeds, err := s.catalog.Feeds().List(ctx, "")
	if err != nil {
		return err
	}
	if len(feeds) == 0 {
		return nil
	}
	sources := make([]meta.Tombstone, len(purged))
	for i, l := range purged {
		sources[i] = meta.Tombstone{Stream: l.Name, Through: l.Incarnation}
	}
	_, err = s.opts.Queues.PurgeCopies(ctx, sources, feeds)
	return err
}

func (s Backup) authorizeSelection(ctx context.Context, by api.Caller, names []string) error {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return err
	}
	if len(names) == 0 || len(names) > maxBackupItems {
		return meta.Invalidf("the request has %d names: give 1 to %d namespaces or streams", len(names), maxBackupItems)
	}
	valid := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		namespace, _, _ := strings.Cut(name, "/")
		return meta.ValidateNamespace(namespace) != nil
	})
	access.Changes(ctx, fmt.Sprintf("%.1000s", strings.Join(valid, " ")))
	return nil
}

func withoutInternal(streams []LeftOut) []LeftOut {
	return slices.DeleteFunc(streams, func(l LeftOut) bool { return l.Name.Internal() })
}
