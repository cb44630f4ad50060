package paged

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// folderPass reads the loose keys of one folder in order, and packs those whose pages are due.
type folderPass struct {
	store      *Store
	folder     *Folder
	opt        PagerOptions
	old        meta.Revision // Rows that were written later stay loose.
	enabled    meta.Revision // Rows that were written earlier are no backlog, so that an upgrade slows nothing.
	share      int           // See dueShare.
	sparePages int           // How many pages that are not due may still be rewritten.
	frontOnly  bool          // It takes only the markers that precede all other loose keys.

	packing    *packing
	page       rowpage.Stored // It covers the group.
	group      []kvstore.KeyValue
	groupBytes int

	young, pinned, skipped, backlog int
	conflicts                       int
	damage                          error
}

func (s *folderPass) run(ctx context.Context) error {
	s.beginPacking()
	for q := (kvstore.RangeRequest{Prefix: s.folder.Prefix, Limit: 1000}); ; {
		ctx := readscope.New(ctx)
		page, err := s.store.KV.Range(ctx, q)
		if err != nil {
			return err
		}
		if s.frontOnly {
			if i := slices.IndexFunc(page.Items, func(kv kvstore.KeyValue) bool { return !isMarker(kv.Value) }); i >= 0 {
				page = kvstore.Page{Items: page.Items[:i]}
			}
		}
		for _, kv := range page.Items {
			if err := s.visit(ctx, kv); err != nil {
				return err
			}
			q.After = kv.Key
		}
		if !page.More {
			break
		}
	}
	if err := s.endGroup(ctx); err != nil {
		return err
	}
	return errors.Join(s.commit(ctx), s.damage)
}

func (s *folderPass) visit(ctx context.Context, kv kvstore.KeyValue) (err error) {
	switch {
	case s.folder.pinned(kv.Value):
		s.pinned++
		return nil
	case kv.Mod > s.old && !isMarker(kv.Value):
		s.young++
		return nil
	}
	if !s.page.Covers(kv.Key) {
		if err := s.endGroup(ctx); err != nil {
			return err
		}
		if s.page, err = s.store.currentPage(ctx, s.folder, kv.Key); err != nil {
			s.skipped++
			return s.unlessDamaged(err)
		}
	}
	if kv.Mod > s.enabled {
		s.backlog++
	}
	s.group = append(s.group, kv)
	s.groupBytes += looseBytes(kv)
	if s.packing.fullWith(len(s.group), s.groupBytes) && s.due() {
		return s.endGroup(ctx)
	}
	return nil
}

// unlessDamaged keeps the error of a damaged page for the end of the pass, so that the other pages are packed.
func (s *folderPass) unlessDamaged(err error) error {
	if !errors.Is(err, ErrDamagedPage) {
		return err
	}
	s.damage = err
	return nil
}

func (s *folderPass) due() bool { return len(s.group)*s.share >= s.page.Rows || s.frontOnly }

// endGroup packs the keys that have been collected for one page, or leaves them loose.
func (s *folderPass) endGroup(ctx context.Context) error {
	group, page, due := s.group, s.page, s.due()
	s.group = nil
	s.groupBytes = 0
	s.page = rowpage.Stored{}
	switch {
	case len(group) == 0:
		return nil
	case due:
	case s.sparePages > 0:
		s.sparePages--
	default:
		s.skipped += len(group)
		return nil
	}
	if fit := packingKeys - s.packing.keys; len(group) > fit { // The next pass takes the rest.
		s.skipped += len(group) - fit
		group = group[:fit]
	}
	if err := s.unlessDamaged(s.packing.add(ctx, page, group)); err != nil {
		return err
	}
	if s.packing.fullWith(0, 0) {
		return s.commit(ctx)
	}
	return nil
}

func (s *folderPass) beginPacking() {
	s.packing = &packing{store: s.store, folder: s.folder, pageBytes: s.opt.PageBytes}
}

func (s *folderPass) commit(ctx context.Context) error {
	if s.packing.keys == 0 {
		return nil
	}
	written, err := s.packing.commit(ctx)
	if err != nil {
		return err
	}
	if written == 0 {
		s.conflicts++
	}
	if s.opt.Packed != nil {
		s.opt.Packed(written)
	}
	s.beginPacking()
	return nil
}
