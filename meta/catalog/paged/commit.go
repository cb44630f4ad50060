package paged

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// commitAttempts bounds how often a transaction is prepared. Each further attempt follows a write of someone else.
const commitAttempts = 64

var (
	errOtherMode  = errors.New("the transaction was prepared for the other mode")
	errStaleGuard = errors.New("the rows have moved since they were read")
)

// Commit implements [kvstore.KV].
func (p *Store) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	paged, err := p.touchesPages(t)
	if err != nil {
		return kvstore.Result{}, err
	}
	if !paged {
		return p.KV.Commit(ctx, t)
	}
	if err := p.slowDown(ctx, t); err != nil {
		return kvstore.Result{}, err
	}
	exact := false
	for range commitAttempts {
		var r kvstore.Result
		enabled := p.enabled.Load()
		if enabled {
			r, err = p.commitPaged(ctx, t, exact)
		} else {
			r, err = p.commitPlain(ctx, t)
		}
		switch {
		case errors.Is(err, errOtherMode):
			p.checked.Store(false)
			p.enabled.Store(!enabled)
		case errors.Is(err, errStaleGuard):
			exact = true
		default:
			return r, err
		}
	}
	return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "catalog: the rows of a transaction moved during each of %d attempts", commitAttempts)
}

// touchesPages reports whether a transaction has a key in a paged folder, and refuses what those do not allow.
func (p *Store) touchesPages(t kvstore.Transaction) (paged bool, _ error) {
	for _, c := range t.If {
		inside := p.folders.find(c.Key) != nil
		if c.Kind == kvstore.CompareEmpty && !inside && p.folders.spannedBy(c.Key) {
			return false, errSpansPages(c.Key)
		}
		paged = paged || inside
	}
	for _, op := range t.Then {
		inside := p.folders.find(op.Key) != nil
		if op.Prefix && !inside && p.folders.spannedBy(op.Key) {
			return false, errSpansPages(op.Key)
		}
		paged = paged || inside
		if !inside || op.Delete {
			continue
		}
		if op.Lease != 0 || strings.Contains(op.Key, "\x00") || len(op.Value) > 0 && op.Value[0] == looseTag {
			return false, meta.Invalidf("catalog key %q: a paged folder takes no lease, no NUL in a key, and no value that begins with 0xff", op.Key)
		}
	}
	return paged, nil
}

// commitPlain passes a transaction on, if pages are not enabled.
func (p *Store) commitPlain(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if !p.checked.Load() { // The comparison alone would also hold if the key had been lost.
		err := p.readPresent(ctx, func(ctx context.Context, r *reader) error {
			enabled, err := r.pagesEnabled(ctx)
			if enabled && err == nil {
				return errOtherMode
			}
			return err
		})
		if err != nil {
			return kvstore.Result{}, err
		}
		p.checked.Store(true)
	}
	t.If = append(slices.Clip(t.If), kvstore.Compare{Kind: kvstore.CompareMod, Key: keyPagesEnabled})
	r, err := p.KV.Commit(ctx, t)
	if _, enabled := r.Found[keyPagesEnabled]; enabled {
		return kvstore.Result{}, errOtherMode
	}
	for key, kv := range r.Found {
		if f := p.folders.find(key); f != nil && !f.KeepsCreated {
			kv.Created = 0
			r.Found[key] = kv
		}
	}
	return r, err
}

// commitPaged makes one attempt. The guards verify all that it has read, so the first one may use old or guessed rows.
// Only an exact attempt, which reads all compared keys at one current revision, may report a refusal.
func (p *Store) commitPaged(ctx context.Context, t kvstore.Transaction, exact bool) (kvstore.Result, error) {
	if err := kvstore.CheckTransaction(t); err != nil {
		return kvstore.Result{}, err
	}
	reading := readscope.AllowRecent(readscope.New(ctx))
	if exact {
		reading = readscope.Strict(ctx)
	}
	var plan *commitPlan
	err := p.readPresent(reading, func(ctx context.Context, r *reader) error {
		plan = &commitPlan{folders: p.folders, reader: r, exact: exact, rows: map[string]storedRow{}, guarded: map[string]bool{}}
		return plan.prepare(ctx, t)
	})
	switch {
	case err != nil:
		return kvstore.Result{}, err
	case plan.refused && exact:
		return kvstore.Result{Revision: plan.reader.at, Found: plan.found(t)}, nil
	case plan.refused:
		return kvstore.Result{}, errStaleGuard
	}
	r, err := p.KV.Commit(ctx, plan.physical)
	if err != nil || r.Applied {
		return r, err
	}
	if _, enabled := r.Found[keyPagesEnabled]; !enabled {
		return kvstore.Result{}, errOtherMode
	}
	return kvstore.Result{}, errStaleGuard
}

// commitPlan turns a transaction on rows into one on loose keys.
type commitPlan struct {
	folders layout
	reader  *reader
	exact   bool
	rows    map[string]storedRow

	refused  bool // A comparison does not hold.
	physical kvstore.Transaction
	guarded  map[string]bool // The loose keys and the pages that it has guards for.
}

func (c *commitPlan) prepare(ctx context.Context, t kvstore.Transaction) error {
	if err := c.readRows(ctx, t); err != nil {
		return err
	}
	// The quota judges the original transaction, because a marker or a guard looks like a creation.
	c.physical = kvstore.Transaction{Grows: t.CreatesKeys(), Essential: !t.CreatesKeys(), Reserve: t.Reserve}
	c.require(kvstore.Compare{Kind: kvstore.ComparePresent, Key: keyPagesEnabled})
	for _, x := range t.If {
		if err := c.addCompare(ctx, x); err != nil {
			return err
		}
	}
	for i := 0; i < len(t.Then) && !c.refused; i++ {
		if err := c.addOp(ctx, t.Then[i]); err != nil {
			return err
		}
	}
	return nil
}

// readRows reads the single rows that the plan depends on.
func (c *commitPlan) readRows(ctx context.Context, t kvstore.Transaction) error {
	keys, compared := map[*Folder][]string{}, map[string]bool{}
	for i, x := range t.If {
		f := c.folders.find(x.Key)
		if x.Kind == kvstore.CompareEmpty || f == nil && !c.exact {
			continue
		}
		compared[x.Key] = true
		keys[f] = append(keys[f], x.Key)
		// A pinned row is loose, so comparisons of its revision and its value describe it fully.
		if !c.exact && i > 0 && x.Kind == kvstore.CompareValue && t.If[i-1].Kind == kvstore.CompareMod && t.If[i-1].Key == x.Key && f.pinned(x.Value) {
			loose := kvstore.KeyValue{Key: x.Key, Value: x.Value, Mod: t.If[i-1].Revision}
			c.rows[x.Key] = storedRow{KeyValue: loose, present: true, loose: loose}
		}
	}
	for _, op := range t.Then {
		if f := c.folders.find(op.Key); f != nil && !op.Prefix && (op.Delete || f.KeepsCreated) {
			keys[f] = append(keys[f], op.Key)
		}
	}
	for f, keys := range keys {
		keys = slices.DeleteFunc(keys, func(key string) bool { return c.rows[key].loose.Mod != 0 })
		slices.Sort(keys)
		if err := c.readFolder(ctx, f, slices.Compact(keys), compared); err != nil {
			return err
		}
	}
	return nil
}

// readFolder reads sorted keys. The folder is nil for those that are not paged.
func (c *commitPlan) readFolder(ctx context.Context, f *Folder, keys []string, compared map[string]bool) error {
	if f == nil {
		for _, key := range keys {
			kv, err := c.reader.get(ctx, key)
			if err != nil {
				return err
			}
			c.rows[key] = storedRow{KeyValue: kv, present: kv.Mod != 0}
		}
		return nil
	}
	loose, err := c.reader.getAll(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range keys {
		// The caller has usually just read what it compares, which has put the current page into the cache.
		row, err := c.reader.resolve(ctx, f, key, loose[key], !c.exact && compared[key])
		if err != nil {
			return err
		}
		if row.loose.Mod == 0 && row.page == "" {
			return errOtherMode
		}
		c.rows[key] = row
	}
	return nil
}

func (c *commitPlan) addCompare(ctx context.Context, x kvstore.Compare) error {
	f := c.folders.find(x.Key)
	switch {
	case f == nil && !c.exact:
		c.require(x)
	case f == nil && x.Kind == kvstore.CompareEmpty:
		page, err := c.reader.list(ctx, x.Key, "", 1)
		c.refused = c.refused || len(page.Items) > 0
		c.require(x)
		return err
	case f == nil:
		c.refused = c.refused || !x.HoldsFor(c.rows[x.Key].KeyValue)
		c.require(x)
	case x.Kind == kvstore.CompareEmpty:
		rows, err := c.guardPrefix(ctx, f, x.Key, 1)
		c.refused = c.refused || len(rows) > 0
		return err
	default:
		c.refused = c.refused || !x.HoldsFor(c.rows[x.Key].KeyValue)
		c.guardRow(x.Key)
	}
	return nil
}

func (c *commitPlan) addOp(ctx context.Context, op kvstore.Op) error {
	f, row := c.folders.find(op.Key), c.rows[op.Key]
	switch {
	case f == nil:
		c.write(op)
	case op.Prefix:
		rows, err := c.guardPrefix(ctx, f, op.Key, kvstore.MaxOps+1) // The store refuses a transaction with that many.
		for _, row := range rows {
			c.write(marker(row.Key))
		}
		return err
	case op.Delete && row.present:
		c.write(marker(op.Key))
	case op.Delete:
		c.guardRow(op.Key)
	case f.KeepsCreated:
		c.guardRow(op.Key)
		if row.present || row.loose.Mod != 0 { // Otherwise the loose key and the row are created together.
			op.Value = withCreated(op.Value, row.Created)
		}
		c.write(op)
	default:
		c.write(op)
	}
	return nil
}

func (c *commitPlan) require(guards ...kvstore.Compare) {
	c.physical.If = append(c.physical.If, guards...)
}
func (c *commitPlan) write(op kvstore.Op) { c.physical.Then = append(c.physical.Then, op) }

// guardRow requires that a row is stored as it was read.
func (c *commitPlan) guardRow(key string) {
	if c.guarded[key] {
		return
	}
	c.guarded[key] = true
	row := c.rows[key]
	c.require(kvstore.Unchanged(key, row.loose.Mod, row.loose.Value)...)
	if row.page != "" {
		c.guardPage(row.page)
	}
}

func (c *commitPlan) guardPage(key string) {
	if !c.guarded[key] {
		c.guarded[key] = true
		c.require(kvstore.Compare{Kind: kvstore.ComparePresent, Key: key})
	}
}

// guardPrefix returns up to limit rows with a prefix. If they are fewer, it requires that there are no others.
func (c *commitPlan) guardPrefix(ctx context.Context, f *Folder, prefix string, limit int) ([]kvstore.KeyValue, error) {
	if !kvstore.ComparesRanges(c.reader.store.KV) {
		return nil, meta.Invalidf("the catalog has pages, but its store does not implement kvstore.RangeComparer")
	}
	scan := c.reader.scan(f, kvstore.RangeRequest{Prefix: prefix, Limit: limit})
	page, err := scan.read(ctx)
	if err != nil {
		return nil, err
	}
	if scan.plain {
		return nil, errOtherMode
	}
	c.require(kvstore.Compare{Kind: kvstore.CompareNotAfter, Key: prefix, Revision: c.reader.at})
	if scan.newest.Mod != 0 { // A store that was rewound counts the same revisions again, for other writes.
		c.require(kvstore.Unchanged(scan.newest.Key, scan.newest.Mod, scan.newest.Value)...)
	}
	if n := len(scan.pages); n > 3 { // The upper bounds of all but the last have the prefix, and so have those of their successors.
		c.require(kvstore.Compare{Kind: kvstore.CompareNotAfter, Key: rowpage.Dir + prefix, Revision: c.reader.at})
		scan.pages = []string{scan.pages[0], scan.pages[n-1]}
	}
	for _, key := range scan.pages {
		c.guardPage(key)
	}
	return page.Items, nil
}

// found returns [kvstore.Result.Found] after an exact read.
func (c *commitPlan) found(t kvstore.Transaction) map[string]kvstore.KeyValue {
	found := map[string]kvstore.KeyValue{}
	for _, x := range t.If {
		if row := c.rows[x.Key]; row.present && x.Kind != kvstore.CompareEmpty {
			found[x.Key] = row.KeyValue
		}
	}
	return found
}
