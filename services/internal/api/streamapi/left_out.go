package streamapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/recovery/planner"
)

// This file lets a purge reach the streams that a restore has left out. An adoption would otherwise bring them back.

// purgeLeftOutName is purgeLeftOut for the purge of one name. One that names an incarnation must reach no other.
func (s Streams) purgeLeftOutName(ctx context.Context, n meta.StreamName, want meta.Incarnation) error {
	if want != 0 {
		return nil
	}
	leftOut, err := s.catalog.LeftOutStreams().WithPrefix(ctx, n)
	if err != nil {
		return err
	}
	return s.purgeLeftOut(ctx, slices.DeleteFunc(leftOut, func(l catalog.LeftOut) bool { return l.Name != n }))
}

// purgeLeftOutAmong is purgeLeftOut for one page of a purge by prefix.
func (s Streams) purgeLeftOutAmong(ctx context.Context, page []DeletedStream) error {
	var leftOut []catalog.LeftOut
	for _, st := range page {
		leftOut = append(leftOut, st.leftOut...)
	}
	return s.purgeLeftOut(ctx, leftOut)
}

// purgeLeftOut turns left-out streams into deleted ones. The caller then purges their names.
func (s Streams) purgeLeftOut(ctx context.Context, leftOut []catalog.LeftOut) error {
	if len(leftOut) == 0 {
		return nil
	}
	var names planner.Selection
	for _, l := range leftOut {
		if err := s.deleteEarlier(ctx, l); err != nil {
			return err
		}
		names = append(names, l.Name.String())
	}
	_, err := planner.Purge(ctx, s.catalog, names)
	return err
}

// deleteEarlier deletes the stream that has the name of a left-out one, if the tombstone of that would cover it.
func (s Streams) deleteEarlier(ctx context.Context, l catalog.LeftOut) error {
	live, err := s.catalog.Stream(ctx, l.Name)
	if err == nil && live.Incarnation < l.Incarnation {
		_, _, err = s.broker.Delete(ctx, l.Name, live.Incarnation)
	}
	if api.IsGone(err) {
		return nil
	}
	return err
}

// addLeftOut adds the left-out streams of a prefix that follow a name to the streams of a purge.
func (s Streams) addLeftOut(ctx context.Context, found map[meta.StreamName]DeletedStream, prefix meta.StreamName, after string) error {
	leftOut, err := s.catalog.LeftOutStreams().WithPrefix(ctx, prefix)
	first := meta.StreamName{Namespace: prefix.Namespace, Name: after}.Escaped()
	for _, l := range leftOut {
		if l.Name.Escaped() <= first {
			continue
		}
		st := found[l.Name]
		if st.Through < l.Incarnation {
			st = DeletedStream{Tombstone: meta.Tombstone{Stream: l.Name, Through: l.Incarnation}, leftOut: st.leftOut}
		}
		st.leftOut = append(st.leftOut, l)
		found[l.Name] = st
	}
	return err
}
