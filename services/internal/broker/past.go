package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// What the bucket has of a shard is read by whichever broker is asked: it needs no leader,
// makes nobody one, and wakes no shard that sleeps. What is shown may be older than what the
// leader knows, by routeAge and by what is not archived yet, and is never anything else.
//
//	row (lineage, base) -> newest manifest of that lineage -> segments
//	   ^                                                        |
//	   +-- again with the first page after routeAge: a deleted  |
//	       incarnation ends there                               v
//	                          the end: all there is, if the shard sleeps; else its leader goes on

// glance is what was read of a shard that is not led here.
type glance struct {
	row      placing
	asleep   bool
	manifest *tiering.Manifest // without its state; nil: nothing is archived
}

// lookTimeout bounds the look into the bucket before a client is sent to the leader.
const lookTimeout = 2 * time.Second

// History is [Broker.Reader] for who begins at an offset that may be archived. Where this
// broker would have to ask others to lead the shard, it is read from the bucket, up to where
// that ends.
func (b *Broker) History(ctx context.Context, id meta.ShardID, from meta.Offset) (*Reader, error) {
	b.mu.RLock()
	s := b.find(id)
	b.mu.RUnlock()
	if b.closing.Load() || s != nil && (s.serving.Load() || s.recent(from)) {
		r, err := b.Reader(ctx, id)
		if quorum := (*meta.NoQuorum)(nil); !errors.As(err, &quorum) {
			return r, err
		}
		// What was archived last, this copy may not have heard of.
	}
	looking, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	g, err := b.glance(looking, id)
	switch {
	case errors.Is(err, meta.ErrNotFound), errors.Is(err, tiering.ErrUnreadable):
		return nil, err
	case err != nil, g.manifest == nil, from >= g.manifest.NextOffset && !g.asleep:
		return b.Reader(ctx, id)
	}
	r := &Reader{b: b, id: id, past: &past{b: b, id: id}}
	r.past.glance.Store(g)
	r.past.cold = b.opts.Store.NewReader(g.manifest, r.past.refetch)
	return r, nil
}

// recent reports whether the copy here knows of nothing in the bucket from an offset on.
func (s *shard) recent(from meta.Offset) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.durable.View()
	return v.Last > 0 && from >= v.Archived
}

// glance looks at a shard's row and at what the bucket has of it.
func (b *Broker) glance(ctx context.Context, id meta.ShardID) (*glance, error) {
	if g, ok := b.pasts.get(id, time.Now()); ok {
		return g, nil
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		b.pasts.drop(id)
		return nil, err
	}
	g := &glance{row: placed(row), asleep: row.State == catalog.ShardHibernating}
	switch {
	case g.asleep:
		g.manifest, err = b.opts.Store.LoadManifest(ctx, id, archive.ManifestID(row.Base))
		if errors.Is(err, bucket.ErrArchived) { // Waking the shard would need the same manifest.
			err = meta.Errorf(tiering.ErrUnreadable, "%w", err)
		}
	case row.State == catalog.ShardServed && !b.alone(row):
		g.manifest, err = b.archiver.Newest(ctx, row)
	}
	if err != nil {
		return nil, err
	}
	if m := g.manifest; m != nil {
		slim := *m
		slim.State, slim.Row = nil, nil
		g.manifest = &slim
	}
	b.pasts.put(id, g, time.Now())
	return g, nil
}

// alone reports whether this broker leads a shard without asking any other.
func (b *Broker) alone(row catalog.ShardRow) bool {
	return len(row.Members) == 1 && judge(row, b.self, b.descends, b.boot) != noQuorum
}

// past reads what the bucket has of a shard that is not led here.
type past struct {
	b      *Broker
	id     meta.ShardID
	glance atomic.Pointer[glance]
	cold   *tiering.Reader
}

func (p *past) close() { p.cold.Close() }

func (p *past) ends() Ends {
	m := p.cold.Manifest()
	return Ends{Start: m.StartOffset, Tail: m.NextOffset, Lineage: p.glance.Load().row.Lineage, Open: true}
}

// look takes what is new since the last one; over says that the bucket is not to be read any
// more, since the shard goes on from nothing, or is this broker's alone by now.
func (p *past) look(ctx context.Context) (over bool, err error) {
	g, err := p.b.glance(ctx, p.id)
	if err != nil || g.manifest == nil {
		return err == nil, err
	}
	if g != p.glance.Swap(g) {
		p.cold.Update(g.manifest)
	}
	return false, nil
}

// refetch is for objects that are gone: they were merged or trimmed, or all of the stream
// was deleted.
func (p *past) refetch(ctx context.Context) (*tiering.Manifest, error) {
	p.b.pasts.drop(p.id)
	g, err := p.b.glance(ctx, p.id)
	if err != nil {
		return nil, err
	}
	p.glance.Store(g)
	return g.manifest, nil
}

// read is [Reader.Read]; over says that only the shard's leader knows what follows.
func (p *past) read(ctx context.Context, from meta.Offset, most int) (page Page, over bool, err error) {
	if over, err := p.look(ctx); over || err != nil {
		return page, over, err
	}
	cold, err := p.cold.Read(ctx, from, most)
	page = Page{Entries: cold.Entries, Next: cold.Next, Ends: p.ends(), Cold: true}
	switch {
	case err != nil:
		return page, false, p.b.archiver.Losses().ExplainRead(ctx, p.id, from, err)
	case len(cold.Entries) > 0:
		p.b.events.read(cold.Entries, true)
		return page, false, nil
	}
	page.Open = from != page.Tail || !p.sleeps(ctx)
	return page, page.Open, nil
}

// since is [Reader.FindTime]; over says that only the shard's leader knows.
func (p *past) since(ctx context.Context, t meta.Micros) (at meta.Offset, over bool, err error) {
	at, found, err := p.cold.FindTime(ctx, t)
	if found || err != nil {
		return at, false, err
	}
	return p.cold.Manifest().NextOffset, !p.sleeps(ctx), nil
}

// sleeps reports whether the shard still sleeps, so that there is nothing but what was read.
// Only its row says so: it may have been woken, and appended to, a moment ago.
func (p *past) sleeps(ctx context.Context) bool {
	if !p.glance.Load().asleep {
		return false
	}
	row, err := p.b.opts.Catalog.Shard(ctx, p.id)
	return err == nil && row.State == catalog.ShardHibernating && archive.ManifestID(row.Base) == p.cold.Manifest().ID()
}
