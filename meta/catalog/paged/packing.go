package paged

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// The limits of one packing. With the pages that it replaces and writes, it stays below [kvstore.MaxOps].
const (
	packingKeys  = 400
	packingPages = 64
	packingBytes = 64 << 10
)

// enablePages creates an empty page for each folder, unless they exist, and returns the revision of their creation.
func (p *Store) enablePages(ctx context.Context) (meta.Revision, error) {
	kv, found, _, err := p.KV.Get(ctx, keyPagesEnabled)
	if err != nil || found {
		return kv.Created, err
	}
	t := kvstore.Transaction{
		If:   kvstore.Unchanged(keyPagesEnabled, 0, nil),
		Then: []kvstore.Op{{Key: keyPagesEnabled, Value: []byte(pagesLevel)}},
	}
	t.If = append(t.If, kvstore.Compare{Kind: kvstore.CompareEmpty, Key: rowpage.Dir})
	t.Essential = true
	for _, f := range p.folders {
		value, err := p.codec.Encode(f.Prefix, nil)
		if err != nil {
			return 0, err
		}
		t.Then = append(t.Then, kvstore.Op{Key: rowpage.NewRef(f.Prefix, f.end()).Key, Value: value})
	}
	r, err := p.KV.Commit(ctx, t)
	if err != nil {
		return 0, err
	}
	if r.Applied {
		p.enabled.Store(true)
		return r.Revision, nil
	}
	if kv, found := r.Found[keyPagesEnabled]; found {
		return kv.Created, nil
	}
	return 0, errSwitchLost()
}

// packing is one transaction that moves loose keys of a folder into pages. It compares every page that it replaces and
// every loose key that it takes, so these may have been read at any time, and any number of packers are safe.
type packing struct {
	store     *Store
	folder    *Folder
	pageBytes int

	transaction        kvstore.Transaction // It lacks the new pages.
	runs               []pageRun
	lastPage           string
	keys, pages, bytes int
}

// pageRun is the content of adjoining pages, which will be cut into new ones.
type pageRun struct {
	lower, upper string
	rows         []rowpage.Row
	maxPieces    int // It bounds the operations, also if the size of pages has been lowered.
}

func (r *pageRun) size() (bytes int) {
	for _, row := range r.rows {
		bytes += row.Size()
	}
	return bytes
}

// fullWith reports whether the transaction would reach a limit with more loose keys.
func (k *packing) fullWith(keys, bytes int) bool {
	return k.keys+keys >= packingKeys || k.bytes+bytes >= packingBytes || k.pages >= packingPages
}

// add takes sorted loose keys into their page. Calls come in the order of the keys. After an [ErrDamagedPage], the
// transaction is still valid.
func (k *packing) add(ctx context.Context, page rowpage.Stored, loose []kvstore.KeyValue) error {
	if page.Key != k.lastPage { // Otherwise it has been taken to be merged with the one before.
		decoded, err := k.store.decode(page)
		if err != nil {
			return err
		}
		k.runs = append(k.runs, pageRun{lower: page.Lower})
		k.takePage(decoded, page.Size())
	}
	run := &k.runs[len(k.runs)-1]
	if err := k.takeKeys(run, loose); err != nil {
		return err
	}
	if run.size() >= k.pageBytes/4 || run.upper == k.folder.end() {
		return nil
	}
	next, err := k.store.currentPage(ctx, k.folder, run.upper)
	if err != nil {
		return err
	}
	if next.Lower != run.upper { // Another packer has replaced the run's page.
		return nil
	}
	decoded, err := k.store.decode(next)
	if err != nil {
		return err
	}
	k.takePage(decoded, next.Size())
	return nil
}

// currentPage returns the page that covers a key now.
func (p *Store) currentPage(ctx context.Context, f *Folder, key string) (page rowpage.Stored, _ error) {
	err := p.readPresent(ctx, func(ctx context.Context, r *reader) error {
		var enabled bool
		var err error
		if page, enabled, err = r.findPage(ctx, f, key); err == nil && !enabled {
			return errOtherMode
		}
		return err
	})
	return page, err
}

// takePage extends the last run with a page.
func (k *packing) takePage(page *rowpage.Page, storedBytes int) {
	run := &k.runs[len(k.runs)-1]
	for i := range page.Len() {
		run.rows = append(run.rows, page.Row(i))
	}
	run.upper = page.Upper
	run.maxPieces++
	k.transaction.If = append(k.transaction.If, kvstore.Compare{Kind: kvstore.ComparePresent, Key: page.Key})
	k.transaction.Then = append(k.transaction.Then, kvstore.Op{Key: page.Key, Delete: true})
	k.lastPage = page.Key
	k.pages++
	k.bytes += storedBytes
}

// takeKeys merges loose keys into a run. A marker vanishes with the row that it hides.
func (k *packing) takeKeys(run *pageRun, loose []kvstore.KeyValue) error {
	old := run.rows
	run.rows = make([]rowpage.Row, 0, len(old)+len(loose))
	for _, kv := range loose {
		for ; len(old) > 0 && old[0].Key <= kv.Key; old = old[1:] {
			if old[0].Key != kv.Key {
				run.rows = append(run.rows, old[0])
			}
		}
		row, present, err := k.folder.looseRow(kv)
		if err != nil {
			return err
		}
		if present {
			run.rows = append(run.rows, rowpage.Row{Key: row.Key, Value: row.Value, Mod: int64(row.Mod), Created: int64(row.Created)})
		}
		k.transaction.If = append(k.transaction.If, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value)...)
		k.transaction.Then = append(k.transaction.Then, kvstore.Op{Key: kv.Key, Delete: true})
		k.keys++
		k.bytes += looseBytes(kv)
	}
	run.rows = append(run.rows, old...)
	run.maxPieces += len(loose)
	return nil
}

func looseBytes(kv kvstore.KeyValue) int { return len(kv.Key) + len(kv.Value) }

// commit writes the new pages, and returns how many. That is 0 if a page or a loose key has changed meanwhile.
func (k *packing) commit(ctx context.Context) (int, error) {
	t := k.transaction
	t.If = append(t.If, kvstore.Compare{Kind: kvstore.ComparePresent, Key: keyPagesEnabled}) // Watches rely on it.
	t.Essential = true
	var written []rowpage.Ref
	for _, run := range k.runs {
		for _, piece := range run.cut(k.pageBytes) {
			value, err := k.store.codec.Encode(piece.lower, piece.rows)
			if err != nil {
				return 0, err
			}
			ref := rowpage.NewRef(piece.lower, piece.upper)
			written = append(written, ref)
			t.Then = append(t.Then, kvstore.Op{Key: ref.Key, Value: value})
		}
	}
	r, err := k.store.KV.Commit(ctx, t)
	if err != nil || !r.Applied {
		return 0, err
	}
	for _, ref := range written {
		k.store.cache.Note(ref)
	}
	return len(written), nil
}

// cut divides a run into the fewest pieces of about equal size that fit a page.
func (r *pageRun) cut(pageBytes int) (pieces []pageRun) {
	total := r.size()
	count := min((total+pageBytes-1)/pageBytes, r.maxPieces)
	lower, first, passed := r.lower, 0, 0
	for i, row := range r.rows {
		if i > first && passed*count >= total*(len(pieces)+1) {
			// The shortest bound between two keys keeps the keys of pages short.
			upper := row.Key[:len(commonPrefix(r.rows[i-1].Key, row.Key))+1]
			pieces = append(pieces, pageRun{lower: lower, upper: upper, rows: r.rows[first:i]})
			lower = upper
			first = i
		}
		passed += row.Size()
	}
	return append(pieces, pageRun{lower: lower, upper: r.upper, rows: r.rows[first:]})
}
