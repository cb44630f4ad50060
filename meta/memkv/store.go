package memkv

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Options configure a store; the zero value is useful.
type Options struct {
	// Now is the clock leases run on; nil means time.Now. Leases end when a call
	// finds their time is up, see [Store.Expire].
	Now func() time.Time
}

// Store is a key-value store in memory.
type Store struct {
	now func() time.Time

	mu        sync.Mutex
	closed    bool
	revision  meta.Revision
	compacted meta.Revision // reads and watches below it are refused
	keys      map[string][]version
	order     order
	log       []kvstore.Event // in order of revision
	leases    map[kvstore.LeaseID]*lease
	lastLease kvstore.LeaseID
	watches   map[*watch]struct{}
	faults    []Fault
	late      []kvstore.Transaction
}

// version is what a key was from a revision on.
type version struct {
	kv   kvstore.KeyValue
	gone bool
}

type lease struct {
	ttl  time.Duration
	ends time.Time
}

var _ kvstore.KV = (*Store)(nil)

// New returns an empty store at revision 1.
func New(opt Options) *Store {
	if opt.Now == nil {
		opt.Now = time.Now
	}
	return &Store{
		now: opt.Now, revision: 1,
		keys: make(map[string][]version), leases: make(map[kvstore.LeaseID]*lease), watches: make(map[*watch]struct{}),
	}
}

// enter locks the store for one call, after leases whose time is up have ended.
func (s *Store) enter(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "%w", err)
	}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return meta.Errorf(meta.ErrUnavailable, "%w", kvstore.ErrClosed)
	}
	s.expire()
	return nil
}

// at is the key as of a revision.
func (s *Store) at(key string, r meta.Revision) (kvstore.KeyValue, bool) {
	vs := s.keys[key]
	for i := len(vs) - 1; i >= 0; i-- {
		if vs[i].kv.Mod <= r {
			return vs[i].kv, !vs[i].gone
		}
	}
	return kvstore.KeyValue{}, false
}

func clone(kv kvstore.KeyValue) kvstore.KeyValue {
	kv.Value = bytes.Clone(kv.Value)
	return kv
}

// Get implements kvstore.KV.
func (s *Store) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if err := s.enter(ctx); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	defer s.mu.Unlock()
	if err := s.readFault(); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	kv, found := s.at(key, s.revision)
	if !found {
		return kvstore.KeyValue{}, false, s.revision, nil
	}
	return clone(kv), true, s.revision, nil
}

// Range implements kvstore.KV.
func (s *Store) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if err := s.enter(ctx); err != nil {
		return kvstore.Page{}, err
	}
	defer s.mu.Unlock()
	if err := s.readFault(); err != nil {
		return kvstore.Page{}, err
	}
	at := r.Revision
	switch {
	case at == 0:
		at = s.revision
	case at < s.compacted:
		return kvstore.Page{}, kvstore.ErrCompacted
	case at > s.revision:
		return kvstore.Page{}, kvstore.ErrFuture
	}
	limit := r.Limit
	if limit <= 0 || limit > kvstore.MaxPage {
		limit = kvstore.MaxPage
	}
	page := kvstore.Page{Revision: at}
	for key := range s.order.keys(r.Prefix, r.After) {
		if r.After != "" && key <= r.After {
			continue
		}
		kv, found := s.at(key, at)
		if !found {
			continue
		}
		if len(page.Items) == limit {
			page.More = true
			break
		}
		page.Items = append(page.Items, clone(kv))
	}
	return page, nil
}

// Commit implements kvstore.KV.
func (s *Store) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if err := kvstore.CheckTransaction(t); err != nil {
		return kvstore.Result{}, err
	}
	if err := s.enter(ctx); err != nil {
		return kvstore.Result{}, err
	}
	defer s.mu.Unlock()
	return s.commitFaulty(t)
}

// apply decides and applies a transaction. Called with the lock held.
func (s *Store) apply(t kvstore.Transaction) (kvstore.Result, error) {
	if !s.holds(t.If) {
		found := make(map[string]kvstore.KeyValue)
		for _, c := range t.If {
			if kv, ok := s.at(c.Key, s.revision); ok && !c.OfPrefix() {
				found[c.Key] = clone(kv)
			}
		}
		return kvstore.Result{Revision: s.revision, Found: found}, nil
	}
	for _, op := range t.Then {
		if _, ok := s.leases[op.Lease]; op.Lease != 0 && !op.Delete && !ok {
			return kvstore.Result{}, kvstore.ErrLease
		}
	}
	s.write(s.expand(t.Then))
	return kvstore.Result{Applied: true, Revision: s.revision}, nil
}

// expand replaces each delete of a prefix with the deletes of its keys.
func (s *Store) expand(ops []kvstore.Op) []kvstore.Op {
	out := make([]kvstore.Op, 0, len(ops))
	for _, op := range ops {
		if !op.Prefix {
			out = append(out, op)
			continue
		}
		for key := range s.order.keys(op.Key, "") {
			out = append(out, kvstore.Op{Key: key, Delete: true})
		}
	}
	return out
}

func (s *Store) holds(cs []kvstore.Compare) bool {
	for _, c := range cs {
		kv, found := s.at(c.Key, s.revision)
		ok := false
		switch c.Kind {
		case kvstore.CompareMod:
			ok = found && kv.Mod == c.Revision || !found && c.Revision == 0
		case kvstore.CompareValue:
			ok = found && bytes.Equal(kv.Value, c.Value)
		case kvstore.ComparePresent:
			ok = found
		case kvstore.CompareEmpty:
			ok = !slices.ContainsFunc(slices.Collect(s.order.keys(c.Key, "")), func(k string) bool {
				_, there := s.at(k, s.revision)
				return there
			})
		case kvstore.CompareNotAfter:
			ok = !slices.ContainsFunc(slices.Collect(s.order.keys(c.Key, "")), func(k string) bool {
				kv, there := s.at(k, s.revision)
				return there && kv.Mod > c.Revision
			})
		}
		if !ok {
			return false
		}
	}
	return true
}

// write applies operations at one new revision, if they change anything.
func (s *Store) write(ops []kvstore.Op) {
	rev := s.revision + 1
	changed := false
	for _, op := range ops {
		old, found := s.at(op.Key, s.revision)
		if op.Delete {
			if !found {
				continue
			}
			v := version{kv: kvstore.KeyValue{Key: op.Key, Mod: rev}, gone: true}
			s.keys[op.Key] = append(s.keys[op.Key], v)
			s.log = append(s.log, kvstore.Event{KV: v.kv, Deleted: true})
			changed = true
			continue
		}
		kv := kvstore.KeyValue{Key: op.Key, Value: bytes.Clone(op.Value), Created: rev, Mod: rev, Lease: op.Lease}
		if found {
			kv.Created = old.Created
		}
		if len(s.keys[op.Key]) == 0 {
			s.order.add(op.Key)
		}
		s.keys[op.Key] = append(s.keys[op.Key], version{kv: kv})
		s.log = append(s.log, kvstore.Event{KV: kv})
		changed = true
	}
	if changed {
		s.revision = rev
		s.wake()
	}
}

// Compact forgets the history below a revision.
func (s *Store) Compact(at meta.Revision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at = min(at, s.revision)
	if at <= s.compacted {
		return
	}
	s.compacted = at
	for key, vs := range s.keys {
		for len(vs) > 1 && vs[1].kv.Mod <= at {
			vs = vs[1:]
		}
		if len(vs) == 1 && vs[0].gone && vs[0].kv.Mod <= at {
			delete(s.keys, key)
			continue
		}
		s.keys[key] = vs
	}
	s.order = orderOf(s.keys)
	s.log = slices.DeleteFunc(s.log, func(e kvstore.Event) bool { return e.KV.Mod < at })
	s.wake()
}

// ComparesRanges implements [kvstore.RangeComparer].
func (s *Store) ComparesRanges() bool { return true }

// Revision is the store's revision now.
func (s *Store) Revision() meta.Revision {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.revision
}

// Close implements kvstore.KV: every watch ends, and later calls fail.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	open := make([]*watch, 0, len(s.watches))
	for w := range s.watches {
		open = append(open, w)
	}
	s.mu.Unlock()
	for _, w := range open {
		w.end(meta.Errorf(meta.ErrUnavailable, "%w", kvstore.ErrClosed))
	}
	return nil
}
