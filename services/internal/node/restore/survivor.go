package restore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// survivorTimeout bounds the wait for a bucket that may well be gone.
const survivorTimeout = 15 * time.Second

// openSurvivor opens the bucket from which a backup copy was made, for reading only. If the source is a copy
// and that fails, the restore goes on with a notice.
func (r *restorer) openSurvivor(ctx context.Context) (done func(), _ error) {
	done = func() {}
	location, isCopy, err := r.copiedFrom(ctx)
	if err != nil || !isCopy || r.Export {
		return done, err
	}
	claims, err := r.source.Ownership().Claims(ctx)
	if err != nil || len(claims) == 0 {
		return done, err
	}
	if served, err := r.hasServed(ctx, claims); served || err != nil {
		return done, err
	}
	if location == "" {
		r.old.notices = append(r.old.notices, "streams that were deleted or purged after the backup return, "+
			"because the copy does not name the cluster's own bucket; delete or purge them again")
		return done, nil
	}
	store, closeStore, err := r.reachSurvivor(ctx, location, claims[0].Cluster)
	if err != nil {
		r.old.notices = append(r.old.notices, planner.UnknownErasures(location, err))
		return done, context.Cause(ctx)
	}
	r.planning.Survivor = &planner.Survivor{Store: store, OnlyPurges: len(r.Include) > 0, Named: r.names}
	return closeStore, nil
}

// names reports whether --include has a stream or its owner by name, and not only its namespace.
func (r *restorer) names(name meta.StreamName) bool {
	return slices.ContainsFunc(r.Include, func(i string) bool {
		namespace, stream, isStream := strings.Cut(i, "/")
		return isStream && (i == name.String() || name.BelongsTo(meta.StreamName{Namespace: namespace, Name: stream}))
	})
}

// hasServed reports whether a restore has made a backup copy the bucket of a cluster. An interrupted one has only claimed it.
func (r *restorer) hasServed(ctx context.Context, claims []tiering.Claim) (bool, error) {
	if len(claims) == 1 {
		return false, nil
	}
	j, err := journal.Verify(ctx, journal.In(r.source.Bucket()), journal.AllGenerations)
	if err != nil {
		return false, err
	}
	return j.Generation > claims[0].Generation, nil
}

// copiedFrom returns the location that the newest run of a backup copy has noted. Releases up to 0.5.0 note none.
func (r *restorer) copiedFrom(ctx context.Context) (location string, isCopy bool, _ error) {
	b := r.source.Bucket()
	for info, err := range b.List(ctx, planner.CopyFolder, "") {
		if err != nil {
			return "", false, err
		}
		isCopy = true
		data, _, err := b.Load(ctx, info.Key, planner.MaxCopyNote)
		if err != nil && !errors.Is(err, bucket.ErrNotExist) && !errors.Is(err, meta.ErrCorrupt) {
			return "", false, err
		}
		var note planner.CopySource
		if json.Unmarshal(data, &note) == nil && note.Source != "" {
			location = note.Source
		}
	}
	return location, isCopy, nil
}

// reachSurvivor fails unless the bucket has a claim of the cluster whose copies have the given id.
func (r *restorer) reachSurvivor(ctx context.Context, location string, copyID meta.ClusterID) (_ *tiering.Store, done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	b := r.SurvivingBucket
	if b == nil {
		cfg := *r.Config
		cfg.Objects = location
		if b, err = backend.ReadBucket(ctx, &cfg); err != nil {
			return nil, nil, err
		}
	}
	closeBucket := func() {
		if r.SurvivingBucket == nil {
			_ = b.Close() // Nothing was written.
		}
	}
	store, err := tiering.New(tiering.Options{Bucket: b, Cluster: randomClusterID()})
	if err != nil {
		closeBucket()
		return nil, nil, err
	}
	done = func() {
		_ = store.Close()
		closeBucket()
	}
	claims, err := store.Ownership().Claims(ctx)
	if err == nil && !slices.ContainsFunc(claims, func(c tiering.Claim) bool { return planner.CopyID(c.Cluster) == copyID }) {
		err = errors.New("it no longer holds that cluster")
	}
	if err != nil {
		done()
		return nil, nil, err
	}
	return store, done, nil
}
