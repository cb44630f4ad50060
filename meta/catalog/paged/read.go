package paged

import (
	"context"
	"errors"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// Get implements [kvstore.KV].
func (p *Store) Get(ctx context.Context, key string) (_ kvstore.KeyValue, found bool, at meta.Revision, _ error) {
	f := p.folders.find(key)
	if f == nil {
		return p.KV.Get(ctx, key)
	}
	var row storedRow
	err := p.readPresent(ctx, func(ctx context.Context, r *reader) error {
		loose, err := r.get(ctx, key)
		if err != nil {
			return err
		}
		at = r.at
		row, err = r.resolve(ctx, f, key, loose, false)
		return err
	})
	if err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	return row.KeyValue, row.present, at, nil
}

// Range implements [kvstore.KV].
func (p *Store) Range(ctx context.Context, q kvstore.RangeRequest) (page kvstore.Page, _ error) {
	f := p.folders.find(q.Prefix)
	if f == nil && p.folders.spannedBy(q.Prefix) {
		return kvstore.Page{}, errSpansPages(q.Prefix)
	}
	if f == nil {
		return p.KV.Range(ctx, q)
	}
	if q.Limit <= 0 || q.Limit > kvstore.MaxPage {
		q.Limit = kvstore.MaxPage
	}
	read := func(ctx context.Context, r *reader) (err error) {
		page, err = r.scan(f, q).read(ctx)
		return err
	}
	if q.Revision != 0 {
		err := read(readscope.Ensure(ctx), &reader{store: p, at: q.Revision})
		return page, err
	}
	err := p.readPresent(ctx, read)
	return page, err
}

// readPresent calls read with a reader of the present, and again if the revision of its first request is no longer kept.
func (p *Store) readPresent(ctx context.Context, read func(context.Context, *reader) error) error {
	const attempts = 8
	ctx = readscope.Ensure(ctx)
	for range attempts {
		err := read(ctx, &reader{store: p})
		if !errors.Is(err, kvstore.ErrCompacted) && !errors.Is(err, kvstore.ErrFuture) {
			return err
		}
	}
	return meta.Errorf(meta.ErrUnavailable, "the catalog was compacted during each of %d attempts to read it", attempts)
}

// reader reads the store beneath at one revision.
type reader struct {
	store *Store
	at    meta.Revision // If it is 0, the first request sets it.
	last  *rowpage.Page // It exists at that revision.
}

func (r *reader) list(ctx context.Context, prefix, after string, limit int) (kvstore.Page, error) {
	page, err := r.store.KV.Range(ctx, kvstore.RangeRequest{Prefix: prefix, After: after, Limit: limit, Revision: r.at})
	if err == nil {
		r.at = page.Revision
	}
	return page, err
}

// get returns a key of the store beneath. Its Mod is 0 if it is absent.
func (r *reader) get(ctx context.Context, key string) (kvstore.KeyValue, error) {
	if r.at == 0 {
		kv, found, at, err := r.store.KV.Get(ctx, key)
		if err != nil {
			return kvstore.KeyValue{}, err
		}
		r.at = at
		if !found {
			return kvstore.KeyValue{}, nil
		}
		return kv, nil
	}
	page, err := r.list(ctx, key, "", 1)
	if err != nil || len(page.Items) == 0 || page.Items[0].Key != key {
		return kvstore.KeyValue{}, err
	}
	return page.Items[0], nil
}

// storedRow is a row, or its absence, and what that rests on: a loose key, a page, or neither if pages are not enabled.
type storedRow struct {
	kvstore.KeyValue
	present bool
	loose   kvstore.KeyValue // Its Mod is 0 if there is none.
	page    string
}

// resolve completes the read of a row whose loose key has been read. With guess, a cached page may stand for the
// current one. The result then holds only if its guards do.
func (r *reader) resolve(ctx context.Context, f *Folder, key string, loose kvstore.KeyValue, guess bool) (row storedRow, err error) {
	if loose.Mod != 0 {
		row.loose = loose
		row.KeyValue, row.present, err = f.looseRow(loose)
		return row, err
	}
	var page *rowpage.Page
	if guess {
		hint, _ := r.store.cache.Hint(key)
		page = r.store.cache.Get(hint.Key)
	}
	if page == nil {
		page, err = r.page(ctx, f, key)
	}
	if page == nil {
		return row, err
	}
	row.page = page.Key
	if i, found := page.Search(key); found {
		row.KeyValue = packedRow(page, i)
		row.present = true
	}
	return row, nil
}

// page returns the decoded page that covers a key, or nil if pages are not enabled.
func (r *reader) page(ctx context.Context, f *Folder, key string) (*rowpage.Page, error) {
	if r.last != nil && r.last.Covers(key) {
		return r.last, nil
	}
	stored, enabled, err := r.findPage(ctx, f, key)
	if err != nil || !enabled {
		return nil, err
	}
	page, err := r.store.decode(stored)
	if err != nil {
		return nil, err
	}
	r.store.cache.Add(page)
	r.last = page
	return page, nil
}

func (p *Store) decode(stored rowpage.Stored) (*rowpage.Page, error) {
	if page := p.cache.Get(stored.Key); page != nil {
		return page, nil
	}
	page, err := p.codec.Decode(stored)
	if err != nil {
		return nil, damagedPage(stored.Lower, stored.Upper, err)
	}
	return page, nil
}

// findPage returns the page that covers a key, unless pages are not enabled.
func (r *reader) findPage(ctx context.Context, f *Folder, key string) (_ rowpage.Stored, enabled bool, _ error) {
	if !r.store.enabled.Load() {
		if enabled, err := r.pagesEnabled(ctx); err != nil || !enabled {
			return rowpage.Stored{}, false, err
		}
		r.store.enabled.Store(true)
	}
	// A remote member counts all keys of a range, so a hint saves it a walk over the pages that follow.
	if hint, ok := r.store.cache.Hint(key); ok {
		pages, err := r.listPages(ctx, f, hint.Key, hint.Lower, 1)
		if err != nil {
			return rowpage.Stored{}, true, err
		}
		if len(pages) > 0 {
			return pages[0], true, nil
		}
	}
	pages, err := r.listPages(ctx, f, f.pagesPrefix(), key, 1)
	if err != nil {
		return rowpage.Stored{}, true, err
	}
	if len(pages) > 0 {
		r.store.cache.Note(pages[0].Ref)
		return pages[0], true, nil
	}
	if enabled, err := r.pagesEnabled(ctx); err != nil || !enabled {
		return rowpage.Stored{}, false, err
	}
	return rowpage.Stored{}, true, damagedPage(key, f.end(), errPageMissing)
}

var errPageMissing = errors.New("it is missing")

// listPages returns up to limit adjoining pages whose keys have a prefix. The first one covers the row's key from.
func (r *reader) listPages(ctx context.Context, f *Folder, prefix, from string, limit int) ([]rowpage.Stored, error) {
	listed, err := r.list(ctx, prefix, rowpage.Before(from), limit)
	if errors.Is(err, meta.ErrCorrupt) { // The store's own checksum has failed, and its error names the page's key.
		return nil, damagedPage(from, "the bound in the page's key", err)
	}
	if err != nil {
		return nil, err
	}
	pages := make([]rowpage.Stored, 0, len(listed.Items))
	for _, kv := range listed.Items {
		page, err := rowpage.Parse(kv.Key, kv.Value)
		if err != nil {
			upper, _, _ := strings.Cut(strings.TrimPrefix(kv.Key, rowpage.Dir), "\x00")
			err = damagedPage(from, upper, err)
		} else if !page.Covers(from) || page.Upper > f.end() {
			err = damagedPage(from, page.Lower, errPageMissing)
		}
		if err != nil && len(pages) > 0 { // The caller may not need this page, and otherwise asks for it next.
			break
		}
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
		from = page.Upper
	}
	return pages, nil
}

// pagesEnabled looks for pages, so that the loss of keyPagesEnabled does not hide their rows.
func (r *reader) pagesEnabled(ctx context.Context) (bool, error) {
	pages, err := r.list(ctx, rowpage.Dir, keyPagesBehind, 1) // That key precedes all others.
	if err != nil && !errors.Is(err, meta.ErrCorrupt) {       // A damaged page is a page too.
		return false, err
	}
	if err == nil && len(pages.Items) == 0 {
		return false, nil
	}
	kv, err := r.get(ctx, keyPagesEnabled)
	if err == nil && kv.Mod == 0 {
		return false, errSwitchLost()
	}
	return true, err
}

func errSwitchLost() error {
	return damagedPage("", "the last", errors.New("the key "+keyPagesEnabled+" is missing"))
}

// getAll is [reader.get] for sorted, distinct keys of one folder. Neighbouring keys, such as those of one stream or
// of an import, share a request. Each range that covers hardly any of the keys doubles the single reads that follow.
func (r *reader) getAll(ctx context.Context, keys []string) (map[string]kvstore.KeyValue, error) {
	const fewKeys, batch = 4, 16
	found := make(map[string]kvstore.KeyValue, len(keys))
	singles, nextSingles := 0, batch
	for len(keys) > 0 {
		first, last := keys[0], keys[len(keys)-1]
		kv, err := r.get(ctx, first)
		if err != nil {
			return nil, err
		}
		found[first] = kv
		keys = keys[1:]
		if singles > 0 || len(keys) <= fewKeys {
			singles--
			continue
		}
		page, err := r.list(ctx, commonPrefix(first, last), first, batch)
		if err != nil {
			return nil, err
		}
		before := len(keys)
		for _, kv := range page.Items {
			for ; len(keys) > 0 && keys[0] <= kv.Key; keys = keys[1:] {
				if keys[0] == kv.Key {
					found[kv.Key] = kv
				}
			}
		}
		if !page.More {
			break
		}
		if before-len(keys) < fewKeys {
			singles = nextSingles
			nextSingles *= 2
		}
	}
	return found, nil
}

func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
