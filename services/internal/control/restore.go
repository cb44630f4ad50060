package control

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Restoration makes the catalog's rows of what a bucket holds: first of a snapshot's parts,
// if there is one, then of what else the bucket knows. Every shard hibernates where its
// manifest ends, in a lineage of the new claim's generation, which no cluster before can
// have used: the first who asks for it wakes it there. Shards that never had anything
// archived begin anew.
type Restoration struct {
	past    *tiering.Past
	lineage meta.Lineage
	exact   bool                                 // streams are as the snapshot has them, also where the bucket knows more
	at      map[meta.ShardID]int                 // in past.Shards
	first   map[meta.StreamName]int              // where the shards of each stream begin in past.Shards
	newest  map[meta.StreamName]meta.Incarnation // of those
	dead    map[meta.StreamName]meta.Incarnation // deleted through
	empty   map[meta.ShardID]bool                // past.Empty
	done    map[meta.StreamName]bool             // of those in past.Shards: the snapshot had them
	Known   map[meta.ShardID]meta.Offset         // where the snapshot had each shard of past.Shards end
	Dropped int                                  // streams of the snapshot that were deleted since
	named   map[string]*catalog.NamespaceRow     // that no snapshot told of
	told    map[string]catalog.StreamConfig      // what streams have by default in the snapshot's namespaces
}

// NewRestoration begins one, into a cluster whose claim has that generation.
func NewRestoration(p *tiering.Past, generation uint32, exact bool) *Restoration {
	r := &Restoration{
		past: p, lineage: meta.NewLineage(generation, 0), exact: exact, at: map[meta.ShardID]int{}, newest: map[meta.StreamName]meta.Incarnation{},
		dead: map[meta.StreamName]meta.Incarnation{}, done: map[meta.StreamName]bool{}, Known: map[meta.ShardID]meta.Offset{},
		named: map[string]*catalog.NamespaceRow{}, told: map[string]catalog.StreamConfig{}, empty: map[meta.ShardID]bool{},
		first: map[meta.StreamName]int{},
	}
	for _, id := range p.Empty {
		r.empty[id] = true
	}
	for i := range p.Shards {
		id := p.Shards[i].Shard
		r.at[id], r.newest[id.Stream] = i, id.Incarnation
		if i == 0 || p.Shards[i-1].Shard.Stream != id.Stream {
			r.first[id.Stream] = i
		}
	}
	for _, t := range p.Tombstones {
		r.dead[t.Stream] = t.Through
	}
	return r
}

// Part makes the rows of one part of a snapshot. Tokens are disabled until an operator
// says otherwise. Wants, unless nil, says which streams are asked for.
func (r *Restoration) Part(e catalog.Export, wants func(meta.StreamName) bool) (catalog.Export, error) {
	out := catalog.Export{Features: e.Features, Tokens: e.Tokens, Namespaces: e.Namespaces, Quotas: e.Quotas, Tombstones: e.Tombstones}
	for i := range out.Tokens {
		out.Tokens[i].Disabled = true
	}
	for _, n := range e.Namespaces {
		r.told[n.Name] = n.Config.Defaults
	}
	shards := e.Shards
	for _, s := range e.Streams {
		own := shards[:s.Shards:s.Shards]
		shards = shards[s.Shards:]
		switch {
		case wants != nil && !wants(s.Name):
			continue
		case s.Incarnation <= r.dead[s.Name]:
			r.Dropped++
			continue
		case s.Incarnation < r.newest[s.Name]:
			continue // another creation has its name
		}
		count := s.Shards
		if !r.exact {
			count = r.shardCount(s)
		}
		for n := s.Shards; n < count; n++ {
			own = append(own, catalog.ShardRow{ID: s.Shard(n)})
		}
		moved := false
		for _, row := range own {
			i, ok := r.at[row.ID]
			if !ok && !row.Base.IsZero() && !r.empty[row.ID] {
				return out, meta.Errorf(meta.ErrCorrupt, "shard %s had manifest %s when the snapshot was taken, but the bucket has no manifest of that shard", row.ID,
					tiering.ManifestKey(row.ID, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}))
			}
			if !ok {
				out.Shards = append(out.Shards, catalog.ShardRow{ID: row.ID, State: catalog.ShardCreated, Lineage: r.lineage})
				continue
			}
			m := &r.past.Shards[i]
			r.done[s.Name], r.Known[row.ID] = true, row.Base.Next
			if !r.exact && !moved && (m.Lineage != row.Base.Lineage || m.Mark != row.Base.Mark) {
				now, err := streamOf(&m.Manifest)
				if err != nil {
					return out, err
				}
				s, moved = now, true // what it says of itself is newer
			}
			out.Shards = append(out.Shards, r.sleeping(m, s))
		}
		s.Shards = count
		out.Streams = append(out.Streams, s)
	}
	return out, nil
}

// shardCount returns the number of shards with which a stream is restored. The stream may have
// grown after the given row was written, and a shard's manifest has the number of the time at
// which it was written, so the highest number counts.
func (r *Restoration) shardCount(s catalog.StreamRow) uint32 {
	count, all := s.Shards, r.past.Shards
	first, ok := r.first[s.Name]
	if !ok {
		return count
	}
	for i := first; i < len(all) && all[i].Shard.Stream == s.Name && all[i].Shard.Incarnation == s.Incarnation; i++ {
		count = max(count, all[i].Shard.Shard+1)
		// A row that cannot be read is reported where its settings are needed.
		if row, err := streamOf(&all[i].Manifest); err == nil {
			count = max(count, row.Shards)
		}
	}
	return count
}

// Rest makes the rows of the streams that only the bucket knows, and of all deleted names.
// It doesn't know the settings of namespaces; those that no snapshot told of get the
// defaults.
func (r *Restoration) Rest() (catalog.Export, error) {
	e := catalog.Export{Tombstones: r.past.Tombstones}
	all := r.past.Shards
	for i := 0; i < len(all); {
		first := &all[i]
		if r.done[first.Shard.Stream] {
			i++
			continue
		}
		stream, err := streamOf(&first.Manifest)
		if err != nil {
			return e, err
		}
		stream.Shards = r.shardCount(stream)
		e.Streams = append(e.Streams, stream)
		r.name(stream)
		for n := range stream.Shards {
			row := catalog.ShardRow{ID: stream.Shard(n), State: catalog.ShardCreated, Lineage: r.lineage}
			if i < len(all) && all[i].Shard == row.ID {
				row = r.sleeping(&all[i], stream)
				i++
			}
			e.Shards = append(e.Shards, row)
		}
	}
	for _, n := range r.named {
		e.Namespaces = append(e.Namespaces, *n)
	}
	slices.SortFunc(e.Namespaces, func(a, b catalog.NamespaceRow) int { return int(a.Created - b.Created) })
	return e, nil
}

// streamOf is the stream's row that a manifest repeats.
func streamOf(m *tiering.Manifest) (catalog.StreamRow, error) {
	stream, err := catalog.DecodeStream(m.Row)
	if err == nil && (stream.Name != m.Shard.Stream || stream.Incarnation != m.Shard.Incarnation) {
		err = meta.Errorf(meta.ErrCorrupt, "it describes another stream: %s, incarnation %s", stream.Name, meta.Hex(stream.Incarnation))
	}
	if err != nil {
		return stream, meta.Errorf(meta.ErrCorrupt, "manifest %s: reading the stream's metadata: %w", m.Key(), err)
	}
	return stream, nil
}

// sleeping is the row of a shard that goes on where a manifest ends, and is woken for its
// stream's retention.
func (r *Restoration) sleeping(m *tiering.PastShard, s catalog.StreamRow) catalog.ShardRow {
	row := catalog.Asleep(m.Shard, r.lineage, m.Epoch, catalog.Base{Through: m.ArchivedEnd - 1, Lineage: m.Lineage, Mark: m.Mark, Next: m.NextOffset})
	if age := s.Config.Over(r.told[s.Name.Namespace]).RetentionAge; age > 0 && m.Oldest > 0 {
		row.NextExpiry = m.Oldest + meta.Micros(age.Microseconds()) + 1
	}
	return row
}

// name notes the namespace of a stream, made when the first of its streams was.
func (r *Restoration) name(s catalog.StreamRow) {
	ns := s.Name.Namespace
	if n := r.named[ns]; n != nil {
		n.Created = min(n.Created, s.Created)
	} else if _, told := r.told[ns]; !told && !s.Name.Internal() {
		r.named[ns] = &catalog.NamespaceRow{Name: ns, Created: s.Created}
	}
}
