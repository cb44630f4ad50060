package streamapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// DeleteStreamRequest deletes a stream.
type DeleteStreamRequest struct {
	Stream api.StreamRef
	// Purge also removes the stream from snapshots and from the queues of feeds. It works on a stream that is already deleted.
	Purge bool
}

// Deleted is the result of deleting a stream.
type Deleted struct {
	Incarnation meta.Incarnation
	Safe        bool // The bucket records the deletion, so a restore cannot undo it. [Streams.Delete] fails otherwise.
	Remains
	Copies []string // After a purge, the streams that undeletes have made of this one under other names.
}

// Remains says what a purge could not remove at once.
type Remains struct {
	OldVersionsKept bool        // The bucket keeps old versions of the purged objects.
	Feeds           []string    // Those that may hold copies of the purged records.
	CopiesGone      meta.Micros // When the bytes of those have left the feeds, or 0 if that is not known.
	LettersPending  bool        // Their dead letters are hidden, and are being erased.
}

// Delete deletes a stream at once. It and its repetitions fail until the bucket has recorded that.
func (s Streams) Delete(ctx context.Context, by api.Caller, r DeleteStreamRequest) (_ Deleted, err error) {
	by = by.Unthrottled()
	defer s.core.Complete(ctx, &err)
	access.Note(ctx, "purge", r.Purge)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
	if err != nil {
		return Deleted{}, err
	}
	if !r.Purge {
		return s.deleteRecorded(ctx, n, want)
	}
	if err := s.purgeLeftOutName(ctx, n, want); err != nil {
		return Deleted{}, err
	}
	unknown, err := s.coverLostSource(ctx, n, want)
	if err != nil {
		return Deleted{}, err
	}
	out, err := s.purge(ctx, n, want, func() (meta.Incarnation, error) { return s.foldedTombstone(ctx, n) })
	if err != nil {
		return Deleted{}, err
	}
	out.Safe = s.broker.Journal().Save(ctx) && out.Safe
	if out.Remains, err = s.finishPurges(ctx, n.Namespace, out.sources); err != nil {
		return out.Deleted, api.OutcomeUnknown(err)
	}
	if !out.Safe {
		return Deleted{}, api.Unrecorded("stream " + n.String() + " is purged")
	}
	if unknown { // The name may be mistyped, so the caller must not take this for the purge of a stream.
		return Deleted{}, meta.Errorf(meta.ErrNotFound, "stream %s does not exist: check the name; if a restore has lost it, its copies in feeds are now purged", n)
	}
	if out.Copies, err = s.undeletedCopies(ctx, n); err != nil {
		return out.Deleted, api.OutcomeUnknown(err)
	}
	if err := s.keepVisible(ctx, by, &out.Feeds, &out.Copies); err != nil {
		return Deleted{}, api.OutcomeUnknown(err)
	}
	return out.Deleted, nil
}

func (s Streams) delete(ctx context.Context, n meta.StreamName, want meta.Incarnation) (Deleted, error) {
	s.feeds.CopyBeforeDelete(ctx, n, want)
	gone, safe, err := s.broker.Delete(ctx, n, want)
	if err == nil || api.IsGone(err) { // An earlier attempt may have ended before its announcement.
		s.core.AnnounceDelete(ctx, n)
	}
	if err != nil {
		return Deleted{}, api.NameDeleted(n, want, err)
	}
	return Deleted{Incarnation: gone.Stream.Incarnation, Safe: safe}, nil
}

// ApplyDelete answers [api.Core.AnnounceDelete] of another broker.
func (s Streams) ApplyDelete(ctx context.Context, by api.Caller, name string) error {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return err
	}
	n, err := meta.ParseStreamName(name)
	if err != nil {
		return err
	}
	return s.broker.ApplyDelete(ctx, n)
}

// purged is a purge that the catalog has recorded.
type purged struct {
	Deleted
	sources []meta.Tombstone // It is empty for a feed.
}

// purge deletes a stream unless that was done before, and records the purge of its name. If the catalog has no
// tombstone of the name, folded returns the one in the bucket, or 0.
func (s Streams) purge(ctx context.Context, n meta.StreamName, want meta.Incarnation, folded func() (meta.Incarnation, error)) (purged, error) {
	gone, safe, err := s.broker.Purge(ctx, n, want)
	if err == nil || api.IsGone(err) {
		s.core.AnnounceDelete(ctx, n)
	}
	if api.IsGone(err) {
		return s.purgeDeleted(ctx, n, want, folded, err)
	}
	if err != nil {
		return purged{}, err
	}
	out := purged{Deleted: Deleted{Incarnation: gone.Stream.Incarnation, Safe: safe}}
	if !gone.Stream.Config.IsFeed() {
		out.sources = []meta.Tombstone{gone.Tombstone}
	}
	return out, nil
}

// purgeDeleted is purge for a stream that does not exist. Absent is the error that has said so.
func (s Streams) purgeDeleted(ctx context.Context, n meta.StreamName, want meta.Incarnation, folded func() (meta.Incarnation, error), absent error) (purged, error) {
	tombstone, err := s.unfold(ctx, n, folded)
	if err != nil {
		return purged{}, err
	}
	if err := s.broker.PurgeWhole(ctx, n); err != nil { // A snapshot may keep the dead letters even of a folded name.
		return purged{}, err
	}
	if !errors.Is(absent, meta.ErrDeleted) && tombstone.Through == 0 {
		if !s.broker.Journal().Save(ctx) {
			return purged{}, api.Unrecorded("what snapshots keep of stream " + n.String() + " is purged")
		}
		return purged{}, api.NameDeleted(n, want, absent)
	}
	deleted := Deleted{Incarnation: cmp.Or(want, tombstone.Through), Safe: true}
	return purged{Deleted: deleted, sources: []meta.Tombstone{tombstone}}, nil
}

// unfold returns the tombstone of a name. It puts a folded one back into the catalog, because a purge records it from there.
func (s Streams) unfold(ctx context.Context, n meta.StreamName, folded func() (meta.Incarnation, error)) (meta.Tombstone, error) {
	t, err := s.catalog.Tombstones().Get(ctx, n)
	if err != nil || t.Through != 0 {
		return t, err
	}
	if t.Through, err = folded(); err != nil || t.Through == 0 {
		return t, err
	}
	return t, s.catalog.Tombstones().Raise(ctx, t)
}

// foldedTombstone returns the tombstone of a name in the bucket, or 0. A feed or its snapshot may still have copies.
func (s Streams) foldedTombstone(ctx context.Context, n meta.StreamName) (meta.Incarnation, error) {
	folded, err := s.broker.FoldedTombstones(ctx, n)
	return folded[n], err
}

// finishPurges applies recorded purges of one namespace to its feeds, and says what remains.
func (s Streams) finishPurges(ctx context.Context, namespace string, sources []meta.Tombstone) (Remains, error) {
	feeds, out, err := s.remainsOf(ctx, namespace, sources)
	if len(feeds) == 0 {
		return out, err
	}
	erased, unconfirmed := s.queues.PurgeCopies(ctx, sources, feeds)
	out.LettersPending = !erased
	return out, cmp.Or(err, unconfirmed)
}

// remainsOf changes nothing. It returns the feeds also if it cannot tell when their copies are gone.
func (s Streams) remainsOf(ctx context.Context, namespace string, sources []meta.Tombstone) (feeds []catalog.StreamRow, out Remains, err error) {
	out.OldVersionsKept = s.keepsOldVersions(ctx)
	names := make([]string, len(sources))
	for i, t := range sources {
		names[i] = t.Stream.Name
	}
	if feeds, err = s.feeds.FeedsWithCopies(ctx, namespace, names...); err != nil {
		return nil, out, err
	}
	for _, row := range feeds {
		out.Feeds = append(out.Feeds, row.Name.String())
	}
	out.CopiesGone, err = s.feeds.CopiesGone(ctx, feeds)
	return feeds, out, err
}

// versioningTimeout is how long a purge waits to learn whether the bucket keeps old versions.
const versioningTimeout = 3 * time.Second

// keepsOldVersions reports whether the bucket is known to keep deleted objects. A purge does
// not depend on the answer, so a failure is only logged.
func (s Streams) keepsOldVersions(ctx context.Context) bool {
	if s.versioned == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, versioningTimeout)
	defer cancel()
	keeps, err := s.versioned.KeepsOldVersions(ctx)
	if err != nil {
		s.core.Logger.Info("cannot tell whether the bucket keeps old versions of the purged objects; the check needs s3:GetBucketVersioning", "error", err)
	}
	return keeps
}
