package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// Past is what a prefix tells of a cluster that is gone: all that another one needs to
// go on where the bucket ends.
//
// Deprecated: See [Store.Past].
type Past struct {
	// Shards are the newest manifests of all shards that live, in the order of their
	// keys. States and segment lists are left out, to keep a million of them small.
	Shards []PastShard
	// Tombstones are the last of each deleted name, Deleted all of them: a cluster that
	// ended in the middle of it may have left something of each.
	Tombstones, Deleted []meta.Tombstone
	// Floor lies above every incarnation that the bucket has heard of.
	Floor meta.Incarnation
	// Stale are creations of a name that a later one replaced although no tombstone
	// says so. They are left where they are.
	Stale []meta.ShardID
	// Dead is how many shards belong to deleted streams.
	Dead int
	// Beyond are the shards that only came after a cut, and Moved how many went on after it.
	Beyond []meta.ShardID
	Moved  int

	// Packs is nil if the bucket has no shared objects.
	Packs *Packs
	// Empty are the shards that continue without records: an earlier restore left them empty, or
	// all of their marks are lost.
	Empty []meta.ShardID
	// Losses are the gaps in Shards, and the objects that could hide one.
	Losses []Loss
}

// PastShard is a [Manifest] without its lists, and what they add up to.
type PastShard struct {
	Manifest
	SegmentCount, Bytes uint64      // Bytes includes the records in slices
	Oldest              meta.Micros // no segment's or slice's last record is older; 0: there is none
	Newest              meta.Micros // the append time of the last record, or 0
	Removed             uint64      // how many offsets have no record any more; set by [Salvager.Measure]
}

// PastOptions narrow a [Store.Past].
//
// Deprecated: See [Store.Past].
type PastOptions struct {
	Include func(meta.StreamName) bool // nil: everything
	Read    func(manifests int)        // unless nil, called as manifests are read, by several goroutines
	// Known, unless nil, is an earlier look at the same prefix: manifests that it read are
	// not read again.
	Known *Past
	// Cut, unless nil, says which manifest of a shard counts in the place of the newest:
	// that of a snapshot. The zero one is the newest; ok is false for a shard that the
	// snapshot doesn't know.
	Cut func(meta.ShardID) (id ManifestID, ok bool)
	// Left, unless nil, says which manifests don't count: those that a later cluster left
	// behind when it was restored.
	Left func(meta.ShardID, ManifestID) bool
	// Written, unless nil, names a manifest that a shard is known to have had, or returns the
	// zero one. If the listing shows only older ones, that manifest is asked for by name.
	Written func(meta.ShardID) ManifestID
	// Expected has marks that shards are known to have had. In a bucket with shared objects, one
	// that is newer than all that is found of its shard is a loss.
	Expected map[meta.ShardID]ManifestID
	// Deleted are tombstones that count even if the listing omits them.
	Deleted []meta.Tombstone
	// AcceptLoss reads the directories of all packs if the newest root is missing or damaged.
	AcceptLoss bool
}

// Past reads what the prefix holds: tombstones by one listing, manifests by another, and
// then the newest manifest of each shard that no tombstone covers. Whoever wants to rely
// on it has claimed the prefix and waited for the delete window of the owner before.
//
// Of a shard's manifests the one of the highest lineage counts, and in that of the
// highest mark, unless a cut says otherwise. One that is missing or doesn't verify is an
// error that names it; all of those are reported together.
//
// Slices count like manifests, and their headers say all that is needed. Whatever is missing in a
// bucket with shared objects is reported in [Past.Losses], and the caller must not ignore those.
//
// Deprecated: It holds all shards in memory, and knows neither the journal nor timelines. Use `varve backup verify`.
func (s *Store) Past(ctx context.Context, o PastOptions) (_ *Past, err error) {
	p := &Past{}
	if o.Known == nil {
		o.Known = new(Past)
	}
	// The manifests are listed first, so that a running cluster has stored all slices that they list.
	var listed []ManifestInfo
	for info, err := range s.Manifests(ctx) {
		if err != nil {
			return nil, err
		}
		listed = append(listed, info)
	}
	if p.Packs, err = s.readPacks(ctx, o.Known.Packs, o.AcceptLoss); err != nil {
		return nil, err
	}
	if err := s.readTombstones(ctx, p, o); err != nil {
		return nil, err
	}
	dead := map[meta.StreamName]meta.Incarnation{}
	for _, t := range p.Tombstones {
		p.Floor, dead[t.Stream] = max(p.Floor, t.Through+1), t.Through
	}
	newest := p.newest(withMarks(listed, p.Packs.newestMarks(o.Expected)), func(id meta.ShardID) bool { return id.Incarnation <= dead[id.Stream] }, o)
	for i, info := range newest {
		if o.Written == nil {
			break
		}
		if id := o.Written(info.Shard); older(info.ID, id) {
			if err := s.CheckManifest(ctx, info.Shard, id); err == nil {
				newest[i].ID = id
			} else if !missing(err) {
				return nil, err
			}
		}
	}
	p.Packs.followCuts(newest)
	for i, info := range newest {
		if o.Cut == nil {
			break
		}
		if id, _ := o.Cut(info.Shard); !id.IsZero() && id != info.ID {
			newest[i] = ManifestInfo{Shard: info.Shard, ID: id}
			p.Moved++
		}
	}
	return p, s.readAll(ctx, p, newest, o)
}

// readTombstones fills in p.Deleted and p.Tombstones. Packs hold a deleted stream's slices for
// hours, so a bucket that has any is listed twice.
func (s *Store) readTombstones(ctx context.Context, p *Past, o PastOptions) error {
	listings := 1
	if p.Packs != nil {
		listings, p.Deleted = 2, slices.Concat(o.Deleted, o.Known.Deleted)
	}
	for range listings {
		for t, err := range s.Tombstones(ctx) {
			if err != nil {
				return err
			}
			p.Deleted = append(p.Deleted, t)
		}
	}
	slices.SortFunc(p.Deleted, func(a, b meta.Tombstone) int {
		return cmp.Or(compareFolders(a.Stream, b.Stream), cmp.Compare(a.Through, b.Through))
	})
	p.Deleted = slices.Compact(p.Deleted)
	for i, t := range p.Deleted {
		if i+1 == len(p.Deleted) || p.Deleted[i+1].Stream != t.Stream {
			p.Tombstones = append(p.Tombstones, t)
		}
	}
	return nil
}

// readAll reads the manifests that count. Those of an earlier look are the same still: no
// key is written twice with different content.
func (s *Store) readAll(ctx context.Context, p *Past, newest []ManifestInfo, o PastOptions) error {
	// A refusal is likely to meet every manifest, so the first one ends the reading.
	ctx, refused := context.WithCancelCause(ctx)
	defer refused(nil)
	known := map[Pin]*PastShard{}
	earlier := o.Known.Shards
	if o.Known.Packs != nil {
		earlier = o.Known.Packs.shards
	}
	for i := range earlier {
		known[Pin{earlier[i].Shard, earlier[i].ID()}] = &earlier[i]
	}
	p.Shards = make([]PastShard, len(newest))
	failed, losses := make([]error, len(newest)), make([][]Loss, len(newest))
	read := func(i int) {
		info := newest[i]
		if was := known[Pin{info.Shard, info.ID}]; was != nil {
			p.Shards[i] = *was
			return
		}
		if info.ID.IsZero() {
			return
		}
		var err error
		if p.Shards[i], losses[i], err = s.readShard(ctx, p.Packs, info); err != nil {
			if failed[i] = fmt.Errorf("stream %s: %w", info.Shard.Stream, err); errors.Is(err, bucket.ErrRefused) {
				refused(failed[i])
			}
		} else if o.Read != nil {
			o.Read(1)
		}
	}
	// Few goroutines for all of them: growing the stack that a request needs costs as much
	// as the request.
	var reading sync.WaitGroup
	var next atomic.Int64
	for range min(s.opt.Downloads, len(newest)) {
		reading.Go(func() {
			for i := next.Add(1); i <= int64(len(newest)) && ctx.Err() == nil; i = next.Add(1) {
				read(int(i - 1))
			}
		})
	}
	reading.Wait()
	if err := context.Cause(ctx); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "read manifests: %w", err)
	}
	p.addSlices(newest, losses)
	return errors.Join(failed...)
}

// newest picks one manifest a shard from a listing in which those of a shard stand
// together, oldest first. The result is in the byte order of keys, whatever the listing's.
func (p *Past) newest(all []ManifestInfo, dead func(meta.ShardID) bool, o PastOptions) []ManifestInfo {
	var list []ManifestInfo
	var last meta.ShardID
	for _, info := range all {
		id := info.Shard
		p.Floor = max(p.Floor, id.Incarnation+1)
		if o.Include != nil && !o.Include(id.Stream) || o.Left != nil && o.Left(id, info.ID) {
			continue
		}
		same := id == last
		last = id
		switch {
		case dead(id):
			if !same {
				p.Dead++
			}
		case o.Cut != nil && !p.within(id, same, o.Cut):
		case same:
			list[len(list)-1] = info
		default:
			list = append(list, info)
		}
	}
	slices.SortFunc(p.Beyond, compareShardFolders)
	slices.SortFunc(list, func(a, b ManifestInfo) int { return compareShardFolders(a.Shard, b.Shard) })
	live := list[:0]
	for _, info := range list {
		id := info.Shard
		for n := len(live); n > 0 && live[n-1].Shard.Stream == id.Stream && live[n-1].Shard.Incarnation < id.Incarnation; n = len(live) {
			p.Stale = append(p.Stale, live[n-1].Shard)
			live = live[:n-1]
		}
		live = append(live, info)
	}
	return live
}

// compareFolders orders streams by the bytes of their keys.
func compareFolders(a, b meta.StreamName) int {
	return strings.Compare(streamPath(a)+"/", streamPath(b)+"/")
}

// compareShardFolders orders shards by the bytes of their keys.
func compareShardFolders(a, b meta.ShardID) int {
	if a.Stream == b.Stream {
		return a.Compare(b)
	}
	return compareFolders(a.Stream, b.Stream)
}

// within reports whether a cut knows a shard.
func (p *Past) within(id meta.ShardID, same bool, cut func(meta.ShardID) (ManifestID, bool)) bool {
	_, known := cut(id)
	if !known && !same {
		p.Beyond = append(p.Beyond, id)
	}
	return known
}

func slim(m *Manifest) PastShard {
	out := PastShard{Manifest: *m}
	out.SegmentCount, out.Bytes = m.Count()
	if len(m.Older) > 0 {
		out.Oldest = m.Older[0].FirstTime
	} else if len(m.Segments) > 0 {
		out.Oldest = m.Segments[0].LastTime
	}
	if n := len(m.Segments); n > 0 {
		out.Newest = m.Segments[n-1].LastTime
	}
	out.State, out.Older, out.Segments = nil, nil, nil
	return out
}
