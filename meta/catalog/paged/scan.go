package paged

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// rangeScan merges the loose keys and the pages of one range.
type rangeScan struct {
	reader *reader
	folder *Folder
	prefix string
	limit  int

	loose      []kvstore.KeyValue // Read, and not yet merged.
	looseAfter string
	looseBatch int
	looseDone  bool
	wanted     int // The rows that may still be needed, plus the markers so far, of which more may follow.

	page     *rowpage.Page // The one that is being merged, or nil before the first.
	position int
	ahead    []rowpage.Stored
	from     string // The least key that may come from a page.
	pageDone bool
	plain    bool // Pages are not enabled.

	// What the result rests on.
	pages  []string
	newest kvstore.KeyValue // The loose key that was written last.
}

func (r *reader) scan(f *Folder, q kvstore.RangeRequest) *rangeScan {
	s := &rangeScan{reader: r, folder: f, prefix: q.Prefix, limit: q.Limit, looseAfter: q.After, looseBatch: q.Limit, from: q.Prefix}
	if q.After != "" {
		s.from = max(q.Prefix, q.After+"\x00")
	}
	s.wanted = q.Limit + 1
	s.pageDone = !strings.HasPrefix(s.from, s.prefix)
	if r.store.enabled.Load() { // Most rows are then in pages.
		s.looseBatch = min(q.Limit+1, 128)
	}
	return s
}

func (s *rangeScan) read(ctx context.Context) (kvstore.Page, error) {
	var items []kvstore.KeyValue
	for {
		if len(items) == s.limit && s.plain { // There are no markers to look past.
			return kvstore.Page{Items: items, Revision: s.reader.at, More: len(s.loose) > 0 || !s.looseDone}, nil
		}
		row, ok, err := s.next(ctx)
		if err != nil {
			return kvstore.Page{}, err
		}
		if !ok || len(items) == s.limit {
			return kvstore.Page{Items: items, Revision: s.reader.at, More: ok}, nil
		}
		items = append(items, row)
		s.wanted--
	}
}

// next returns the next row that is present.
func (s *rangeScan) next(ctx context.Context) (kvstore.KeyValue, bool, error) {
	for {
		if err := s.fillLoose(ctx); err != nil {
			return kvstore.KeyValue{}, false, err
		}
		if err := s.fillPage(ctx); err != nil {
			return kvstore.KeyValue{}, false, err
		}
		if !s.pageDone && (len(s.loose) == 0 || s.page.Before(s.position, s.loose[0].Key)) {
			s.position++
			return packedRow(s.page, s.position-1), true, nil
		}
		if len(s.loose) == 0 {
			return kvstore.KeyValue{}, false, nil
		}
		loose := s.loose[0]
		s.loose = s.loose[1:]
		if !s.pageDone && s.page.Is(s.position, loose.Key) {
			s.position++
		}
		if loose.Mod > s.newest.Mod {
			s.newest = loose
		}
		if row, present, err := s.folder.looseRow(loose); err != nil || present {
			return row, present, err
		}
		s.wanted++
	}
}

// fillLoose reads more loose keys if none is left.
func (s *rangeScan) fillLoose(ctx context.Context) error {
	if len(s.loose) > 0 || s.looseDone {
		return nil
	}
	page, err := s.reader.list(ctx, s.prefix, s.looseAfter, min(s.looseBatch, s.wanted))
	if err != nil {
		return err
	}
	s.loose = page.Items
	s.looseDone = !page.More
	if page.More {
		s.looseAfter = page.Items[len(page.Items)-1].Key
		s.looseBatch = min(2*s.looseBatch, 1024)
	}
	return nil
}

// fillPage moves on until the position is that of a row in the range, or there is no further one.
func (s *rangeScan) fillPage(ctx context.Context) error {
	for !s.pageDone {
		if s.page != nil && s.position < s.page.Len() {
			s.pageDone = !s.page.HasPrefix(s.position, s.prefix)
			return nil
		}
		if s.page != nil && !strings.HasPrefix(s.page.Upper, s.prefix) {
			s.pageDone = true
			return nil
		}
		page, err := s.nextPage(ctx)
		if err != nil {
			return err
		}
		if page == nil {
			s.pageDone = true
			s.plain = true
			return nil
		}
		s.page = page
		s.pages = append(s.pages, page.Key)
		s.position, _ = page.Search(s.from)
		s.from = page.Upper
	}
	return nil
}

// nextPage returns the page that covers from, or nil if pages are not enabled. Only the first is cached, so that a long
// listing does not push all others out.
func (s *rangeScan) nextPage(ctx context.Context) (*rowpage.Page, error) {
	if s.page == nil {
		return s.reader.page(ctx, s.folder, s.from)
	}
	if len(s.ahead) == 0 {
		var err error
		s.ahead, err = s.reader.listPages(ctx, s.folder, s.folder.pagesPrefix(), s.from, min(len(s.pages), 32))
		if err != nil {
			return nil, err
		}
		if len(s.ahead) == 0 {
			return nil, damagedPage(s.from, s.folder.end(), errPageMissing)
		}
	}
	stored := s.ahead[0]
	s.ahead = s.ahead[1:]
	return s.reader.store.decode(stored)
}
