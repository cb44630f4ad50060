package repack

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

const (
	// batchBytes is about how many bytes of slices are held in memory. The outputs that fit into it
	// share one read of each input.
	batchBytes = 128 << 20
	// uploads is how many outputs of a batch are stored at once.
	uploads = 16
	// rewriteFor is after how long a round begins no more batches, so that it commits what it has.
	rewriteFor = 10 * time.Minute
)

// damage holds the slices that could not be read, by pack and address.
type damage map[pack.Key]map[int64]error

func (r *round) isDamaged(e *pack.Entry) bool {
	return e.BodyLen() > 0 && r.damaged[e.Pack][e.At] != nil
}

// writtenPack is a pack that the round has rewritten.
type writtenPack struct {
	key         pack.Key
	first, last int          // the windows of its first and last slice
	directory   []pack.Entry // nil if it is read from the bucket when it is needed
}

var errRewriteTime = errors.New("the time for rewrites is over")

// rewrite writes the packs that the plan proposes, without the slices that cannot be read. The plan
// keeps every input that has a slice which was left out.
func (r *round) rewrite(ctx context.Context) (proposed bool, _ error) {
	began, limit := time.Now(), rewriteFor
	if r.behind {
		limit /= 20 // The waiting packs come first.
	}
	load := func(i int) (*plan.Window, error) { return r.loadWindow(ctx, i, nil) }
	err := r.totals.Rewrite(load, func(w plan.Rewrite) error {
		for rest := w.Outputs; len(rest) > 0; proposed = true {
			if proposed && time.Since(began) >= limit {
				return errRewriteTime
			}
			var batch []plan.Output
			batch, rest = splitBatch(rest)
			if err := r.writeBatch(ctx, batch); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, errRewriteTime) {
		r.again, err = true, nil
	}
	return proposed, err
}

func (r *round) writeBatch(ctx context.Context, batch []plan.Output) error {
	loaded, err := r.loadSlices(ctx, batch)
	if err != nil {
		return err
	}
	var contents [][]*pack.Slice
	for _, output := range batch {
		for _, run := range output {
			r.windows[r.windowOf(run.Slices[0].Shard)].stale = true
		}
		contents = append(contents, r.joinOutput(output, loaded)...)
	}
	directories, err := r.putPacks(ctx, contents)
	for _, d := range directories {
		p := writtenPack{key: d[0].Pack, first: r.windowOf(d[0].Shard), last: r.windowOf(d[len(d)-1].Shard)}
		if r.writtenEntries+len(d) <= r.sizes.window {
			p.directory, r.writtenEntries = d, r.writtenEntries+len(d)
		}
		r.written = append(r.written, p)
	}
	return err
}

// splitBatch returns the first outputs that fit into memory together, and at least one.
func splitBatch(outputs []plan.Output) (batch, rest []plan.Output) {
	size := int64(0)
	for i, output := range outputs {
		for _, run := range output {
			for _, e := range run.Slices {
				size += e.BodyLen()
			}
		}
		if i > 0 && size > batchBytes {
			return outputs[:i], outputs[i:]
		}
	}
	return outputs, nil
}

// loadSlices reads and verifies the inputs of a batch, and records those that fail.
func (r *round) loadSlices(ctx context.Context, batch []plan.Output) (map[*pack.Entry]*pack.Slice, error) {
	wanted := map[pack.Key][]*pack.Entry{}
	for _, output := range batch {
		for _, run := range output {
			for _, e := range run.Slices {
				wanted[e.Pack] = append(wanted[e.Pack], e)
			}
		}
	}
	var mu sync.Mutex // guards loaded and failed
	loaded, failed := map[*pack.Entry]*pack.Slice{}, map[*pack.Entry]error{}
	keys := slices.Collect(maps.Keys(wanted))
	size := func(i int) int64 {
		first, end := r.rangeOf(keys[i], wanted[keys[i]])
		return end - first
	}
	if err := forEachDownload(ctx, r.opts.Store, len(keys), size, func(i int) {
		r.loadFromPack(ctx, keys[i], wanted[keys[i]], func(e *pack.Entry, s *pack.Slice, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed[e] = err
			} else {
				loaded[e] = s
			}
		})
	}); err != nil {
		return nil, err
	}
	for e, err := range failed {
		r.skip(e, err)
	}
	return loaded, nil
}

// rangeOf returns the range of a pack that holds the given slices.
func (r *round) rangeOf(key pack.Key, entries []*pack.Entry) (first, end int64) {
	size := r.packs[key].Size
	if listed, ok := r.listed[key]; ok {
		size = listed.Size // The object may have been truncated.
	}
	first = size
	for _, e := range entries {
		first, end = min(first, e.At), max(end, min(e.At+e.BodyLen(), size))
	}
	return first, end
}

// loadFromPack reads slices of one pack as one range, and calls each for every one of them.
func (r *round) loadFromPack(ctx context.Context, key pack.Key, entries []*pack.Entry, each func(*pack.Entry, *pack.Slice, error)) {
	first, end := r.rangeOf(key, entries)
	var data []byte
	var failed error
	if first < end {
		// The second attempt tells damage in the bucket from damage on the way.
		for range 2 {
			if data, failed = r.opts.Store.PackIndex().LoadPackRange(ctx, key, first, end-first); failed != nil || allSound(entries, data, first) {
				break
			}
		}
	}
	for _, e := range entries {
		if failed != nil && e.BodyLen() > 0 {
			each(e, nil, failed)
			continue
		}
		s, err := e.Open(slices.Clone(bodyIn(e, data, first))) // A copy frees the rest of the range.
		each(e, s, err)
	}
}

func allSound(entries []*pack.Entry, data []byte, at int64) bool {
	return !slices.ContainsFunc(entries, func(e *pack.Entry) bool {
		_, err := e.Open(bodyIn(e, data, at))
		return err != nil
	})
}

// bodyIn returns as much of a slice's body as lies in the bytes of its pack from an offset on.
func bodyIn(e *pack.Entry, data []byte, at int64) []byte {
	n := int64(len(data))
	return data[min(e.At-at, n):min(e.At-at+e.BodyLen(), n)]
}

// skip records why a slice is not copied. Damage is remembered, so that later rounds do not read
// the pack again. Any other failure may pass.
func (r *round) skip(e *pack.Entry, err error) {
	if !lost(err) {
		r.unreadable[e.Pack] = err
		return
	}
	if r.damaged == nil {
		r.damaged = damage{}
	}
	if r.damaged[e.Pack] == nil {
		r.damaged[e.Pack] = map[int64]error{}
	}
	r.damaged[e.Pack][e.At] = err
}

// joinOutput joins the slices of an output, and returns the content of each new pack.
func (r *round) joinOutput(output plan.Output, loaded map[*pack.Entry]*pack.Slice) (packs [][]*pack.Slice) {
	var content []*pack.Slice
	for _, run := range output {
		content = append(content, r.join(run, loaded)...)
	}
	// Slices that could not be joined take more space than the plan has allowed for.
	for len(content) > 0 {
		n, size := 1, content[0].Size()
		for ; n < len(content) && size+content[n].Size() <= int64(pack.MaxSize); n++ {
			size += content[n].Size()
		}
		packs, content = append(packs, content[:n]), content[n:]
	}
	return packs
}

// join returns the one slice of a run. If an input is missing or the inputs do not join, it returns
// a copy of each sound one.
func (r *round) join(run plan.Run, loaded map[*pack.Entry]*pack.Slice) (out []*pack.Slice) {
	inputs := make([]*pack.Slice, len(run.Slices))
	for i, e := range run.Slices {
		inputs[i] = loaded[e]
		delete(loaded, e)
	}
	if run.Slices[0].IsCut() {
		return slices.DeleteFunc(inputs, func(s *pack.Slice) bool { return s == nil })
	}
	if !slices.Contains(inputs, nil) {
		if s, err := pack.Join(inputs, run.From, run.KeepState); err == nil {
			return []*pack.Slice{s}
		}
	}
	for i, input := range inputs {
		if input == nil {
			continue
		}
		s, err := pack.Join(inputs[i:i+1], run.From, run.KeepState && i == len(inputs)-1)
		if err != nil {
			r.skip(run.Slices[i], errors.Join(meta.ErrCorrupt, err))
			continue
		}
		out = append(out, s)
	}
	return out
}
