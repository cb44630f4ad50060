package catalog

import (
	"context"
	"hash/maphash"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// censusWait is how long a census waits for its watch before it reads the rows again.
const censusWait = 2 * time.Second

// Placement is the number of shards that have the same leader and members.
type Placement struct {
	Row    ShardRow // Only its state, leader and members are set.
	Shards int
}

// Census counts the shards that have replicas. If they are many, it reads their rows once, and then
// follows the catalog for as long as that is cheaper than reading them again. It is safe for concurrent use.
type Census struct {
	c        *Catalog
	requests chan func(running context.Context)
	stopped  chan struct{}

	// Only Run uses the rest.
	seed   maphash.Seed
	counts map[placementKey]*Placement
	shards map[uint64]*Placement // By [Census.slot].
	watch  kvstore.Watch         // It covers all keys, so that it reports every revision. It may be nil.
	at     meta.Revision         // The counts include all changes up to here.
	unused int                   // The events since the last request.
}

type placementKey struct {
	leader  meta.Member
	members [MaxMembers]meta.Member
}

// NewCensus returns a census, which answers while [Census.Run] runs.
func NewCensus(c *Catalog) *Census {
	return &Census{c: c, requests: make(chan func(context.Context)), stopped: make(chan struct{}), seed: maphash.MakeSeed()}
}

// Run keeps the counts until ctx ends.
func (s *Census) Run(ctx context.Context) error {
	defer close(s.stopped)
	defer s.reset()
	for {
		var changes <-chan kvstore.Changes
		if s.watch != nil {
			changes = s.watch.C()
		}
		select {
		case <-ctx.Done():
			return nil
		case request := <-s.requests:
			request(ctx)
		case ch, ok := <-changes:
			if s.unused += len(ch.Events); !ok || s.unused > len(s.shards) || !s.apply(ch) {
				s.reset()
			}
		}
	}
}

// Placements returns the counts in any order. They include every change that preceded the call.
func (s *Census) Placements(ctx context.Context) (list []Placement, err error) {
	err = s.read(ctx, func() {
		for _, p := range s.counts {
			if p.Shards > 0 {
				list = append(list, *p)
			}
		}
	})
	return list, err
}

// Rows yields the row of its [Placement] for each shard. The census keeps no names, so an id has only
// the shard's number, and an arbitrary incarnation that tells the streams apart.
func (s *Census) Rows(ctx context.Context) iter.Seq2[ShardRow, error] {
	return func(yield func(ShardRow, error) bool) {
		var shards map[uint64]*Placement
		if err := s.read(ctx, func() { shards = maps.Clone(s.shards) }); err != nil {
			yield(ShardRow{}, err)
			return
		}
		for _, slot := range slices.Sorted(maps.Keys(shards)) {
			row := shards[slot].Row // Run changes only the count beside it.
			row.ID = meta.ShardID{Incarnation: meta.Incarnation(slot / meta.MaxShards), Shard: uint32(slot % meta.MaxShards)}
			if !yield(row, nil) {
				return
			}
		}
	}
}

// read has Run call visit, once the counts include every change that preceded the call.
func (s *Census) read(ctx context.Context, visit func()) error {
	now, err := s.c.Revision(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	request := func(running context.Context) {
		var err error
		if !s.catchUp(now) {
			err = s.count(ctx, running)
		}
		if err == nil {
			visit()
		}
		if s.unused = 0; err != nil || s.watch == nil {
			s.reset()
		}
		done <- err
	}
	select {
	case s.requests <- request:
		return <-done
	case <-s.stopped:
		err = kvstore.ErrClosed
	case <-ctx.Done():
		err = ctx.Err()
	}
	return meta.Errorf(meta.ErrUnavailable, "counting shards: %w", err)
}

// catchUp applies the changes up to a revision, and reports whether that was possible.
func (s *Census) catchUp(to meta.Revision) bool {
	for timeout := time.After(censusWait); s.watch != nil && s.at < to; {
		select {
		case ch, ok := <-s.watch.C():
			if !ok || !s.apply(ch) {
				return false
			}
		case <-timeout:
			return false
		}
	}
	return s.watch != nil
}

// count reads all rows. Some may be newer than the start of the watch, which then reports them again.
func (s *Census) count(ctx, running context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(running, cancel)()
	s.reset()
	s.counts, s.shards = map[placementKey]*Placement{}, map[uint64]*Placement{}
	if s.at, err = s.c.Revision(ctx); err != nil {
		return err
	}
	for row, err := range s.c.Shards().EachServed(ctx) {
		if err != nil {
			return err
		}
		if s.set(shardKey(row.ID), row); s.watch == nil && len(s.shards) >= servedPage {
			s.watch = s.c.kv.Watch(running, "", s.at+1)
		}
	}
	return nil
}

// apply reports false if a row cannot be decoded.
func (s *Census) apply(ch kvstore.Changes) bool {
	for _, e := range ch.Events {
		if !strings.HasPrefix(e.KV.Key, dirShards) {
			continue
		}
		if e.Deleted {
			s.set(e.KV.Key, ShardRow{})
			continue
		}
		row, err := decodeShard(e.KV)
		if err != nil {
			return false
		}
		s.set(e.KV.Key, row)
	}
	s.at = ch.Revision
	return true
}

// slot turns a row's key into the hash of its stream, followed by the number of its shard.
func (s *Census) slot(key string) uint64 {
	cut := strings.LastIndexByte(key, '/')
	shard, err := meta.ParseHex[uint64](key[cut+1:])
	if err != nil {
		return maphash.String(s.seed, key)
	}
	return maphash.String(s.seed, key[:cut])*meta.MaxShards + shard
}

func (s *Census) set(key string, row ShardRow) {
	hash := s.slot(key)
	if old := s.shards[hash]; old != nil {
		old.Shards--
		delete(s.shards, hash)
	}
	if row.State != ShardServed {
		return
	}
	k := placementKey{leader: row.Leader}
	copy(k.members[:], row.Members)
	p := s.counts[k]
	if p == nil {
		p = &Placement{Row: ShardRow{State: ShardServed, Leader: row.Leader, Members: row.Members}}
		s.counts[k] = p
	}
	p.Shards++
	s.shards[hash] = p
}

func (s *Census) reset() {
	if s.watch != nil {
		s.watch.Close()
	}
	s.watch, s.counts, s.shards = nil, nil, nil
}
