package paged_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

var pagedSeeds = flag.Int("paged-seeds", 150, "the number of runs of TestPagesBehaveAsThePlainStore")

// pagedModel sends the same calls to stores with pages and to a plain store. Before any request of the layer, other
// writers, rival packers, late transactions and compactions may come in between. The plain store gets each transaction
// at the moment when its translation is applied, and is padded so that both have the same revisions.
type pagedModel struct {
	*memkv.Store // Beneath the layer.
	t            *testing.T
	random       *rand.Rand
	plain        *memkv.Store
	clients      []kvstore.KV
	pagers       []*paged.Pager
	busy         map[*paged.Pager]bool
	late         []lateCommit
	compacted    meta.Revision
	enableAt     int // The step from which the pagers run.
	step, depth  int
	values       int
	reached      map[string]int
}

type lateCommit struct {
	stored kvstore.Transaction
	meant  *kvstore.Transaction // It is nil for packing.
}

type meantKey struct{}

func TestPagesBehaveAsThePlainStore(t *testing.T) {
	reached, seeds := map[string]int{}, *pagedSeeds
	if testing.Short() {
		seeds = 10
	}
	for seed := range seeds {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { runPagedModel(t, uint64(seed), reached) }) {
			return
		}
	}
	for _, event := range []string{"applied", "refused", "guard failed", "packed", "packing void", "landed late", "rewound", "prefix applied"} {
		if reached[event] == 0 && seeds >= 100 {
			t.Errorf("no run reached %q: %v", event, reached)
		}
	}
}

func runPagedModel(t *testing.T, seed uint64, reached map[string]int) {
	m := &pagedModel{
		Store: memkv.New(memkv.Options{}), plain: memkv.New(memkv.Options{}), t: t, random: rand.New(rand.NewPCG(seed, 0)),
		busy: map[*paged.Pager]bool{}, reached: reached, depth: 100,
	}
	defer func() { _ = m.Close() }()
	defer func() { _ = m.plain.Close() }()
	first := kvstore.Transaction{Then: []kvstore.Op{{Key: "first"}}} // It makes revision 2, the oldest that the model reads.
	for _, kv := range []kvstore.KV{m.Store, m.plain} {
		if _, err := kv.Commit(t.Context(), first); err != nil {
			t.Fatal(err)
		}
	}
	pageBytes := []int{30, 60, 200}[seed%3]
	for range 2 {
		store := paged.New(m, testFolders())
		m.clients = append(m.clients, store)
		m.pagers = append(m.pagers, paged.NewPager(store, paged.PagerOptions{PageBytes: pageBytes, Age: -1}))
	}
	m.clients = append(m.clients, paged.New(m, testFolders()))
	m.enableAt = m.random.IntN(60)
	m.depth = 0
	var backups [2]memkv.Backup
	backupAt, rewindAt := m.random.IntN(100), 100+m.random.IntN(400)
	for m.step = range 250 {
		switch m.step {
		case backupAt:
			backups = [2]memkv.Backup{m.Backup(), m.plain.Backup()}
			m.compacted = -m.compacted - 1 // No compaction until the rewind, which needs the history.
		case rewindAt:
			m.Rewind(backups[0])
			m.plain.Rewind(backups[1])
			// Revisions are counted again, and only those of single keys are compared together with their bytes.
			m.late = slices.DeleteFunc(m.late, func(l lateCommit) bool { return slices.ContainsFunc(l.stored.If, kvstore.Compare.OfPrefix) })
			m.reached["rewound"]++
		}
		if m.compacted < 0 && (m.step == rewindAt || rewindAt >= 250) {
			m.compacted = -m.compacted - 1
		}
		[]func(){m.write, m.write, m.write, m.write, m.get, m.list, m.list, m.pack, m.watch}[m.random.IntN(9)]()
	}
	m.checkEnd()
}

// interfere lets others act before a request of the layer.
func (m *pagedModel) interfere() {
	if m.depth > 0 || m.random.IntN(6) > 0 {
		return
	}
	m.depth++
	defer func() { m.depth-- }()
	for range 1 + m.random.IntN(4) {
		[]func(){m.write, m.write, m.write, m.write, m.pack, m.pack, m.land, m.compact}[m.random.IntN(8)]()
	}
}

func (m *pagedModel) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if ctx.Value(watchingKey{}) == nil {
		m.interfere()
	}
	return m.Store.Get(ctx, key)
}

func (m *pagedModel) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	m.interfere()
	return m.Store.Range(ctx, r)
}

func (m *pagedModel) Commit(ctx context.Context, stored kvstore.Transaction) (kvstore.Result, error) {
	m.interfere()
	meant, _ := ctx.Value(meantKey{}).(*kvstore.Transaction)
	if m.depth < 100 && m.random.IntN(15) == 0 {
		m.late = append(m.late, lateCommit{stored, meant})
		return kvstore.Result{}, meta.ErrUnknown
	}
	return m.apply(lateCommit{stored, meant}), nil
}

func (m *pagedModel) apply(c lateCommit) kvstore.Result {
	r, err := m.Store.Commit(m.t.Context(), c.stored)
	if err != nil {
		m.t.Fatalf("the layer sent %+v: %v", c.stored, err)
	}
	switch {
	case c.meant == nil && r.Applied:
		m.reached["packed"]++
	case c.meant == nil:
		m.reached["packing void"]++
	case !r.Applied:
		m.reached["guard failed"]++
	default:
		if plain, err := m.plain.Commit(m.t.Context(), *c.meant); err != nil || !plain.Applied || plain.Revision > r.Revision {
			m.t.Fatalf("%+v was applied at %d, but the plain store answers %+v, %v", *c.meant, r.Revision, plain, err)
		}
		if slices.ContainsFunc(c.stored.If, func(x kvstore.Compare) bool { return x.Kind == kvstore.CompareNotAfter }) {
			m.reached["prefix applied"]++
		}
	}
	if m.plain.Revision() < m.Revision() {
		_, _ = m.plain.Commit(m.t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "padding"}}})
	}
	return r
}

func (m *pagedModel) land() {
	if len(m.late) > 0 {
		i := m.random.IntN(len(m.late))
		if m.apply(m.late[i]).Applied {
			m.reached["landed late"]++
		}
		m.late = slices.Delete(m.late, i, i+1)
	}
}

func (m *pagedModel) compact() {
	if m.compacted >= 0 && m.random.IntN(2) == 0 {
		m.compacted = m.Revision()
		m.Compact(m.compacted)
	}
}

func (m *pagedModel) pack() {
	p := m.pagers[m.random.IntN(len(m.pagers))]
	if m.busy[p] || m.step < m.enableAt {
		return
	}
	m.busy[p] = true
	defer delete(m.busy, p)
	if err := p.Round(m.t.Context()); errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrInvalid) {
		m.t.Fatal(err)
	}
}

func (m *pagedModel) client() kvstore.KV { return m.clients[m.random.IntN(len(m.clients))] }

var modelFolders = []string{"streams/", "streams/", "streams/", "shards/", "shards/", "deadlines/", "other/"}

func (m *pagedModel) key(letters int) string {
	key := modelFolders[m.random.IntN(len(modelFolders))]
	for range letters {
		key += string("ab/"[m.random.IntN(3)])
	}
	return key
}

func (m *pagedModel) rowKey() string { return m.key(1 + m.random.IntN(3)) }

// rowsAt returns what the layer must show of the plain store.
func (m *pagedModel) rowsAt(r kvstore.RangeRequest) kvstore.Page {
	page, err := m.plain.Range(m.t.Context(), r)
	if err != nil {
		m.t.Fatal(err)
	}
	for i := range page.Items {
		page.Items[i] = asPaged(page.Items[i])
	}
	return page
}

func asPaged(kv kvstore.KeyValue) kvstore.KeyValue {
	if strings.HasPrefix(kv.Key, "shards/") || strings.HasPrefix(kv.Key, "deadlines/") {
		kv.Created = 0
	}
	return kv
}

func (m *pagedModel) rowAt(key string, at meta.Revision) kvstore.KeyValue {
	if page := m.rowsAt(kvstore.RangeRequest{Prefix: key, Limit: 1, Revision: at}); len(page.Items) > 0 && page.Items[0].Key == key {
		return page.Items[0]
	}
	return kvstore.KeyValue{}
}

func (m *pagedModel) same(what string, want, got any) {
	m.t.Helper()
	if !cmp.Equal(want, got, cmpopts.EquateEmpty()) {
		m.t.Fatalf("step %d: %s (-want +got):\n%s", m.step, what, cmp.Diff(want, got, cmpopts.EquateEmpty()))
	}
}

func (m *pagedModel) transaction() (t kvstore.Transaction) {
	for range m.random.IntN(3) {
		key := m.rowKey()
		row := m.rowAt(key, max(1, m.Revision()-meta.Revision(m.random.IntN(2)*m.random.IntN(20))))
		t.If = append(t.If, [][]kvstore.Compare{
			{{Kind: kvstore.CompareMod, Key: key, Revision: row.Mod}},
			{{Kind: kvstore.CompareMod, Key: key, Revision: row.Mod}, {Kind: kvstore.CompareValue, Key: key, Value: row.Value}},
			{{Kind: kvstore.ComparePresent, Key: key}},
			{{Kind: kvstore.CompareEmpty, Key: key}},
		}[m.random.IntN(4)]...)
	}
	for range 1 + m.random.IntN([]int{4, 4, 4, 4, 40}[m.random.IntN(5)]) {
		m.values++
		op := kvstore.Op{Key: m.rowKey(), Value: fmt.Append(nil, m.values)}
		switch n := m.random.IntN(20); {
		case n == 0:
			op = kvstore.Op{Key: m.key(m.random.IntN(3)), Delete: true, Prefix: true}
		case n < 7:
			op = kvstore.Op{Key: op.Key, Delete: true}
		case n < 9:
			op.Value = append(op.Value, `"state":"served"`...)
		case n == 9:
			op.Value = nil
		}
		if more := append(slices.Clip(t.Then), op); kvstore.CheckTransaction(kvstore.Transaction{Then: more}) == nil {
			t.Then = more
		}
	}
	return t
}

func (m *pagedModel) write() {
	t, began := m.transaction(), m.Revision()
	r, err := m.client().Commit(context.WithValue(m.t.Context(), meantKey{}, &t), t)
	if errors.Is(err, meta.ErrUnknown) || errors.Is(err, meta.ErrUnavailable) {
		return
	}
	if err != nil || r.Revision < began {
		m.t.Fatalf("commit after revision %d = %+v, %v", began, r, err)
	}
	if r.Applied {
		m.reached["applied"]++
		return
	}
	m.reached["refused"]++
	holds, found := true, map[string]kvstore.KeyValue{}
	for _, x := range t.If {
		if x.Kind == kvstore.CompareEmpty {
			holds = holds && len(m.rowsAt(kvstore.RangeRequest{Prefix: x.Key, Revision: r.Revision}).Items) == 0
			continue
		}
		row := m.rowAt(x.Key, r.Revision)
		holds = holds && x.HoldsFor(row)
		if row.Mod != 0 {
			found[x.Key] = row
		}
	}
	if holds {
		m.t.Fatalf("%+v was refused at revision %d, where it holds", t, r.Revision)
	}
	m.same("the rows of a refusal", found, r.Found)
}

func (m *pagedModel) get() {
	key, began := m.rowKey(), m.Revision()
	row, found, at, err := m.client().Get(m.t.Context(), key)
	if err != nil || at < began || found != (row.Mod != 0) {
		m.t.Fatalf("Get(%q) after revision %d = %+v, %t, %d, %v", key, began, row, found, at, err)
	}
	m.same("Get of "+key, m.rowAt(key, at), row)
}

// past returns a revision that has not been compacted.
func (m *pagedModel) past() meta.Revision {
	first := max(m.compacted, -m.compacted-1, 2)
	return max(first, m.Revision()-meta.Revision(m.random.IntN(80)))
}

func (m *pagedModel) list() {
	odd := []string{"", "", "", "", "\x00", "\xff", "\x00a"}
	r := kvstore.RangeRequest{Prefix: m.key(m.random.IntN(3)) + odd[m.random.IntN(len(odd))], Limit: m.random.IntN(6)}
	if m.random.IntN(2) == 0 {
		r.After = m.rowKey() + odd[m.random.IntN(len(odd))]
	}
	if m.random.IntN(3) == 0 {
		r.Revision = m.past()
	}
	began := m.Revision()
	page, err := m.client().Range(m.t.Context(), r)
	if errors.Is(err, kvstore.ErrCompacted) && r.Revision != 0 && r.Revision < m.compacted || errors.Is(err, meta.ErrUnavailable) {
		return
	}
	if err != nil || r.Revision == 0 && page.Revision < began {
		m.t.Fatalf("Range(%+v) after revision %d = %+v, %v", r, began, page, err)
	}
	if r.Revision == 0 {
		r.Revision = page.Revision
	}
	m.same(fmt.Sprintf("Range(%+v)", r), m.rowsAt(r), page)
}

type watchingKey struct{}

// watch compares the events from a past revision up to a last write.
func (m *pagedModel) watch() {
	m.depth += 100
	defer func() { m.depth -= 100 }()
	from, prefix := m.past(), []string{"", "streams/", "shards/", "deadlines/"}[m.random.IntN(4)]
	end := kvstore.Transaction{Then: []kvstore.Op{{Key: prefix + "z"}}}
	last, err := m.client().Commit(context.WithValue(m.t.Context(), meantKey{}, &end), end)
	if err != nil {
		m.t.Fatal(err)
	}
	events := func(kv kvstore.KV, keep func(*kvstore.Event) bool) (all []kvstore.Event) {
		w := kv.Watch(context.WithValue(m.t.Context(), watchingKey{}, true), prefix, from)
		defer w.Close()
		for changes := range w.C() {
			for _, e := range changes.Events {
				if keep(&e) {
					all = append(all, e)
				}
			}
			if changes.Revision >= last.Revision {
				return all
			}
		}
		m.t.Fatalf("the watch ended: %v", w.Err())
		return nil
	}
	want := events(m.plain, func(e *kvstore.Event) bool {
		e.KV = asPaged(e.KV)
		return e.KV.Key != "padding"
	})
	got := events(m.client(), func(e *kvstore.Event) bool { // A row may be deleted twice.
		return !e.Deleted || m.rowAt(e.KV.Key, e.KV.Mod-1).Mod != 0
	})
	m.same(fmt.Sprintf("the events of %q from %d", prefix, from), want, got)
}

// checkEnd packs everything, and compares all rows.
func (m *pagedModel) checkEnd() {
	m.depth = 100
	store := paged.New(m, testFolders())
	if err := paged.NewPager(store, paged.PagerOptions{Age: -1}).Round(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	for _, folder := range []string{"streams/", "shards/", "deadlines/"} {
		r := kvstore.RangeRequest{Prefix: folder}
		page, err := m.client().Range(m.t.Context(), r)
		if err != nil {
			m.t.Fatal(err)
		}
		m.same("all of "+folder, m.rowsAt(r), page)
		served := slices.DeleteFunc(page.Items, func(kv kvstore.KeyValue) bool {
			return folder != "shards/" || !strings.Contains(string(kv.Value), "served")
		})
		if loose, err := m.Store.Range(m.t.Context(), r); err != nil || len(loose.Items) != len(served) {
			m.t.Fatalf("%s has %d loose keys after packing (%v), want the %d served shards", folder, len(loose.Items), err, len(served))
		}
	}
}
