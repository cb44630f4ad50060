package tiering

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// IncarnationRequest says which deleted incarnation to sweep.
type IncarnationRequest struct {
	Stream      meta.StreamName
	Incarnation meta.Incarnation
	// Pins is called after each listing and says what snapshots keep. Nil means
	// nothing.
	Pins  func(context.Context) ([]Pin, error)
	Limit int    // most objects to look at; default 10,000
	After string // where an earlier sweep ended
	// Batched says that the caller has stored the tombstone in a [TombstoneFile].
	Batched bool
}

// SweepIncarnation deletes every object of one deleted incarnation, except those that
// snapshots keep and keys that no [bucket.Bucket] could have written, which it reports.
// It first deletes the segments that each shard's newest manifest names, whether or not
// a listing shows them, then the manifests, and then the segments that are still listed.
//
// A [meta.ErrConflict] says that no tombstone object covers the incarnation yet, and
// then nothing is touched. Another incarnation of the name never is. It ends uploads
// of the incarnation that run in this store. An upload that another broker finishes
// later, or an object that the listing omitted, is found by the next sweep.
//
// It deletes in batches, each after a check of the claim, and can be interrupted and
// resumed at any point.
func (s *Store) SweepIncarnation(ctx context.Context, req IncarnationRequest) (SweepResult, error) {
	if req.Limit <= 0 {
		req.Limit = defaultLimit
	}
	if !req.Batched {
		if err := s.tombstones.require(ctx, req.Stream, req.Incarnation); err != nil {
			return SweepResult{}, err
		}
	}
	s.endUploads(req.Stream, req.Incarnation)
	home := streamPath(req.Stream) + "/" + meta.Hex(req.Incarnation) + "/"
	folders := []string{manifestFolder + home, streamFolder + home}
	p := &purge{s: s, req: req}
	for _, folder := range folders {
		if within(p.req.After, streamFolder) && !within(folder, streamFolder) {
			continue
		}
		after, err := p.folder(ctx, folder)
		if err != nil {
			after = p.req.After
		}
		if err != nil || after != "" {
			p.out.After = after
			return p.out, err
		}
		p.req.After = ""
	}
	for _, folder := range folders {
		s.mu.Lock()
		maps.DeleteFunc(s.seen, func(key string, _ time.Time) bool { return within(key, folder) })
		s.mu.Unlock()
		s.cache.ForgetFolder(folder)
	}
	return p.out, nil
}

// purge is one call of [Store.SweepIncarnation].
type purge struct {
	s    *Store
	req  IncarnationRequest
	keep *Protection
	out  SweepResult
}

// folder deletes one page of a folder and returns the key to resume after, or "" at its end.
func (p *purge) folder(ctx context.Context, folder string) (after string, err error) {
	keys, after, err := p.s.listKeys(ctx, folder, p.req.After, p.req.Limit-p.out.Listed)
	if p.out.Listed += len(keys); err != nil || len(keys) == 0 {
		return "", err
	}
	var pins []Pin
	if p.req.Pins != nil {
		if pins, err = p.req.Pins(ctx); err != nil {
			return "", err
		}
	}
	p.keep = p.s.Protection(pins)
	p.loadPins(ctx, keys)
	var garbage []string
	newest := map[meta.ShardID]ManifestID{}
	for _, key := range keys {
		pinned, err := p.keep.Pinned(ctx, key)
		switch {
		case err != nil:
			return "", err
		case bucket.CheckKey(key) != nil:
			p.out.unknown(p.s, key)
		case pinned:
			p.out.Kept++
		default:
			garbage = append(garbage, key)
			if f, err := parseManifestKey(key); err == nil && f.Depth < 0 && older(newest[f.Shard], f.ID) {
				newest[f.Shard] = f.ID
			}
		}
	}
	failed := p.out.Failed
	if err := p.named(ctx, newest); err != nil || p.out.Failed > failed {
		return after, err // The manifests stay, to name the segments again.
	}
	return after, p.remove(ctx, garbage)
}

// loadPins reads concurrently the pinned manifests of the shards to which keys belong. If one that
// cannot be read is needed, [Protection.Pinned] reports that.
func (p *purge) loadPins(ctx context.Context, keys []string) {
	shards := map[meta.ShardID]bool{}
	for _, key := range keys {
		o, _ := parseObjectKey(key)
		shards[o.shard] = true
	}
	pins := slices.DeleteFunc(slices.Clone(p.keep.pins), func(pin Pin) bool { return !shards[pin.Shard] })
	load := func(ctx context.Context, pin Pin) (*Manifest, error) { return p.s.LoadManifest(ctx, pin.Shard, pin.ID) }
	i := 0
	for m, err := range Scan(ctx, p.s, slices.Values(pins), nil, load) {
		if err != nil {
			return
		}
		p.keep.loaded[pins[i]] = m
		i++
	}
}

// named deletes the segments that the given manifests name. A manifest that cannot be
// read does not stop the purge: the listing of segments follows.
func (p *purge) named(ctx context.Context, manifests map[meta.ShardID]ManifestID) error {
	var keys []string
	load := func(ctx context.Context, shard meta.ShardID) (*Manifest, error) {
		return p.s.LoadStored(ctx, shard, manifests[shard])
	}
	for m, err := range Scan(ctx, p.s, maps.Keys(manifests), nil, load) {
		if missingOrCorrupt(err) {
			continue
		}
		if err != nil {
			return err
		}
		err = p.s.diff(ctx, m, &Manifest{}, func(k SegmentKey) error {
			pinned, err := p.keep.Pinned(ctx, k.String())
			if err == nil && !pinned {
				keys = append(keys, k.String())
			}
			if len(keys) >= defaultLimit {
				err, keys = cmp.Or(err, p.remove(ctx, keys)), nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return p.remove(ctx, keys)
}

func (p *purge) remove(ctx context.Context, keys []string) error {
	deleted, failed, err := p.s.remove(ctx, keys)
	p.out.Deleted += deleted
	p.out.Failed += failed
	return err
}
