package tiering

import (
	"cmp"
	"context"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// current checks the mark from which a restore would continue the shard, if packs have a part in it.
func (l *look) current(ctx context.Context, newest *Manifest) error {
	if len(l.slices) == 0 && (newest == nil || len(newest.Packed) == 0) {
		return nil
	}
	var stored []pack.MarkID
	for _, info := range l.manifests {
		if file, err := parseManifestKey(info.Key); err == nil && file.Depth < 0 {
			stored = append(stored, pack.MarkID(file.ID))
		}
	}
	id := plan.Choose(l.slices, stored...)
	if id.IsZero() || l.discarded(ManifestID(id)) {
		return nil
	}
	return l.mark(ctx, ManifestID(id), "a restore would continue from it")
}

// mark checks that the state and all records of a mark can be read, whether the mark has a slice
// or a manifest. The reason says who needs the mark.
func (l *look) mark(ctx context.Context, id ManifestID, reason string) error {
	e := plan.State(l.slices, pack.MarkID(id))
	key := ManifestKey(l.id, id) // A repair may have stored a manifest for a slice's mark.
	stored := slices.ContainsFunc(l.manifests, func(info bucket.Info) bool { return info.Key == key })
	if e == nil && !stored && len(l.slices) > 0 && missing(l.src.Read(ctx, key, io.Discard)) {
		l.fault(FaultMissing, manifestPrefix(l.id), "mark %d of %s has neither a slice nor a manifest: %s", id.Mark, l.id, reason)
		return nil
	}
	if e == nil || stored {
		m, err := l.stored(ctx, id, reason)
		if m != nil {
			l.packed(m)
		}
		return err
	}
	if !slices.ContainsFunc(l.slices, func(o pack.Entry) bool { return o.ID() == e.ID() && !o.Stateless && l.shared.readable(&o) }) {
		l.fault(FaultMissing, manifestPrefix(l.id), "no readable slice has the state of mark %d of %s: %s", id.Mark, l.id, reason)
	}
	var base *Manifest
	if !e.Stored.IsZero() {
		var err error
		if base, err = l.stored(ctx, ManifestID(e.Stored), "a slice in "+e.Pack.String()+" references it"); base == nil {
			return err
		}
	}
	m, err := Derive(base, &e.Header, nil)
	if err != nil {
		l.fault(FaultCorrupt, e.Pack.String(), "%v", err)
		return nil
	}
	l.packed(m)
	return nil
}

// packed checks that readable slices hold all of a manifest's packed offsets.
func (l *look) packed(m *Manifest) {
	readable := slices.Clone(l.slices)
	for i := range readable {
		if e := &readable[i]; !l.shared.readable(e) {
			e.NextOffset = e.FirstOffset // Its header still links the lineages.
		}
	}
	for _, r := range m.Packed {
		for _, gap := range plan.Gaps(readable, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			l.fault(FaultGap, manifestPrefix(l.id), "offsets %d to %d of %s are in no readable slice", gap.First, gap.Next-1, l.id)
		}
	}
}

// runsOf returns a manifest's segments and packed ranges in the order of their offsets. A packed
// range has no key.
func runsOf(m *Manifest, segments []meta.SegmentRef) []meta.SegmentRef {
	runs := make([]meta.SegmentRef, 0, len(segments)+len(m.Packed))
	for _, r := range m.Packed {
		for len(segments) > 0 && segments[0].FirstOffset < r.First {
			runs, segments = append(runs, segments[0]), segments[1:]
		}
		runs = append(runs, meta.SegmentRef{FirstOffset: r.First, NextOffset: r.Next})
	}
	return append(runs, segments...)
}

// recheck looks again at the shards in which a fault may be due to the time between the survey of
// the packs and the listing of the shard. A fault counts once two looks in a row have found it.
func (f *fsck) recheck(ctx context.Context) error {
	for try := 1; len(f.doubtful) > 0; try++ {
		looks := f.doubtful
		f.doubtful = nil
		// The shards are listed first, so that the survey has every slice that a manifest needs.
		homes := make([]home, len(looks))
		err := f.inParallel(ctx, len(looks), func(ctx context.Context, i int) (err error) {
			homes[i], err = f.again(ctx, looks[i].id)
			return err
		})
		if err == nil {
			err = f.surveyPacks(ctx)
		}
		if err == nil {
			err = f.laterTombstones(ctx)
		}
		if err == nil {
			err = f.tombstoneFiles(ctx)
		}
		if err != nil {
			return err
		}
		err = f.inParallel(ctx, len(looks), func(ctx context.Context, i int) error {
			l, err := f.settled(ctx, homes[i])
			if err == nil {
				f.conclude(l, try == fsckTries || slices.Equal(l.found, looks[i].found))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// laterTombstones adds the streams that were deleted during the check, whose slices may be gone.
func (f *fsck) laterTombstones(ctx context.Context) error {
	var keys []string
	for info, err := range f.src.List(ctx, tombstoneFolder) {
		if err != nil {
			return err
		}
		if t, err := parseTombstoneKey(info.Key); err == nil && t.Through > f.dead[t.Stream] {
			keys = append(keys, info.Key)
		}
	}
	var mu sync.Mutex
	return f.inParallel(ctx, len(keys), func(ctx context.Context, i int) error {
		data, err := f.load(ctx, keys[i])
		if err != nil && !missing(err) {
			return err
		}
		t, _ := parseTombstoneKey(keys[i])
		if got, err := decodeTombstone(data); err == nil && got == t {
			mu.Lock()
			defer mu.Unlock()
			f.dead[t.Stream] = max(f.dead[t.Stream], t.Through)
		}
		return nil
	})
}

func (f *fsck) inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(f.parallel)
	for i := range n {
		calls.Go(func() error { return do(ctx, i) })
	}
	return calls.Wait()
}

func sortFindings(list []Finding) {
	slices.SortFunc(list, func(a, b Finding) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Detail, b.Detail)) })
}
