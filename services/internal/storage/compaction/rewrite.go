package compaction

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/tiering"
)

const (
	// maxPart is the uncompressed size at which a part of a split batch ends.
	maxPart = 1 << 20
	// minCompressed is the size below which compressing a part gains too little.
	minCompressed = 256
	// maxHeld is the size up to which the output is kept in memory. An upload walks it two or
	// three times, and a larger one is made again each time.
	maxHeld = 16 << 20
	// rewriteBytes bounds the memory of a job's concurrent rewrites. Each needs minRewrite besides its output.
	rewriteBytes, minRewrite = 3 * maxHeld, 4 << 20
	// share is the part of a stream's retention that one output may hold, because retention
	// removes whole segments.
	share = 8
)

// digest identifies a set of records, each with its offset and times.
type digest struct{ records, sum uint64 }

func (d *digest) add(seed maphash.Seed, e *entry.Entry, r *batch.View) {
	// The rewrite copies the encoded bytes, so the key and the value are an independent check of those.
	var fields [48]byte
	for i, n := range [...]uint64{
		uint64(r.Offset), uint64(r.Time), uint64(e.Time), maphash.Bytes(seed, r.Encoded()), maphash.Bytes(seed, r.Key), maphash.Bytes(seed, r.Value),
	} {
		binary.LittleEndian.PutUint64(fields[8*i:], n)
	}
	d.records++
	d.sum += maphash.Bytes(seed, fields[:])
}

// group is neighbouring segments that become one, and what survives of them.
type group struct {
	inputs    []meta.SegmentRef
	survivors digest
	bytes     int64 // This is an estimate of their stored size.
	removed   uint64
}

// changes reports whether the group's output would differ from its input.
func (g *group) changes() bool { return g.removed > 0 || len(g.inputs) > 1 }

// accepts reports whether the following segment, which is a group of its own, may join.
func (g *group) accepts(next *group, p Policy) bool {
	first, last, s := &g.inputs[0], &g.inputs[len(g.inputs)-1], &next.inputs[0]
	bytes, keep := g.bytes+next.bytes, p.Retention
	return len(g.inputs) < entry.MaxInputs && bytes <= p.SegmentBytes &&
		last.NextOffset == s.FirstOffset && last.NextLSN <= s.FirstLSN && last.LastEpoch <= s.FirstEpoch && last.LastTime <= s.FirstTime &&
		(keep.Bytes == 0 || uint64(bytes) <= keep.Bytes/share) &&
		(keep.Records == 0 || uint64(s.NextOffset-first.FirstOffset) <= keep.Records/share) &&
		(keep.Age == 0 || int64(s.LastTime-first.FirstTime) <= keep.Age.Microseconds()/share)
}

func (g *group) add(next *group) {
	g.inputs = append(g.inputs, next.inputs...)
	g.survivors = digest{g.survivors.records + next.survivors.records, g.survivors.sum + next.survivors.sum}
	g.bytes += next.bytes
	g.removed += next.removed
}

// rewrite uploads the survivors of a group as one segment and verifies it.
func (p *pass) rewrite(ctx context.Context, g *group) (meta.SegmentRef, error) {
	out, err := p.Store.UploadCompacted(ctx, p.manifest, tiering.Compacted{
		Inputs: g.inputs, Epoch: p.Epoch, Horizon: p.filter.end, Entries: p.survivors(g.inputs),
	})
	if err != nil {
		return out, err
	}
	if err := p.verify(ctx, &out, g.survivors); err != nil {
		p.Store.GiveUp(out.Key)
		return out, fmt.Errorf("verify compacted segment %s, whose inputs stay in use: %w", out.Key, err)
	}
	return out, nil
}

// verify reads a segment back from the bucket and compares its records with a digest.
func (p *pass) verify(ctx context.Context, ref *meta.SegmentRef, want digest) error {
	var got digest
	for e, err := range p.Store.Entries(ctx, ref) {
		if err == nil {
			done := p.decode()
			_, err = p.Codec.Validate(e.Payload, batch.MaxRaw)
			done()
		}
		if err == nil {
			err = p.views(e.Payload, func(r *batch.View) bool {
				got.add(p.seed, &e, r)
				return true
			})
		}
		if err != nil {
			return err
		}
	}
	if got != want {
		return meta.Errorf(meta.ErrCorrupt, "got %d records with digest %x, want %d with digest %x", got.records, got.sum, want.records, want.sum)
	}
	return nil
}

// survivors returns a function that starts a walk over the surviving batches of some segments.
func (p *pass) survivors(inputs []meta.SegmentRef) func(context.Context) iter.Seq2[entry.Entry, error] {
	var held []entry.Entry // This is the whole output, once a walk has found it to be small.
	return func(ctx context.Context) iter.Seq2[entry.Entry, error] {
		return func(yield func(entry.Entry, error) bool) {
			if held != nil {
				for _, e := range held {
					if !yield(e, nil) {
						return
					}
				}
				return
			}
			made, size := []entry.Entry{}, 0
			for e, err := range p.filtered(ctx, inputs) {
				if !yield(e, err) || err != nil {
					return
				}
				if size += e.Size() + entry.HeaderSize; size > maxHeld {
					made = nil
					continue
				}
				e.Payload = append([]byte(nil), e.Payload...) // It must not keep its whole block in memory.
				made = append(made, e)
			}
			held = made
		}
	}
}

// filtered reads segments and returns their surviving batches.
func (p *pass) filtered(ctx context.Context, inputs []meta.SegmentRef) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for s, entries := range tiering.ReadSegments(ctx, p.Store, inputs) {
			aborted, err := p.abortedIn(ctx, s)
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for e, err := range entries {
				more := false
				if err == nil {
					more, err = split(p.Codec, p.Compressor, e, p.rule(aborted, &e), func(part entry.Entry) bool { return yield(part, nil) })
				}
				if err != nil {
					yield(entry.Entry{}, err)
				}
				if err != nil || !more {
					return
				}
			}
		}
	}
}

// split yields the records of a batch that keep accepts, as batches without gaps. It yields the
// batch itself if all of them survive. It reports whether yield wants more.
func split(codec *batch.Codec, compressor *recompress.Compressor, e entry.Entry, keep func(*batch.View) bool, yield func(entry.Entry) bool) (more bool, err error) {
	info, err := batch.Parse(e.Payload)
	if err != nil {
		return false, err
	}
	whole := true
	if err := codec.Views(e.Payload, func(r *batch.View) bool { whole = keep(r); return whole }); err != nil {
		return false, err
	}
	if whole {
		return yield(e), nil
	}
	s := splitter{codec: codec, compressor: compressor, source: e, info: info, yield: yield}
	if err := codec.Views(e.Payload, func(r *batch.View) bool {
		if keep(r) {
			s.add(r)
		} else {
			s.flush()
		}
		return !s.stopped
	}); err != nil {
		return false, err
	}
	s.flush()
	return !s.stopped, s.err
}

// splitter builds the parts of one batch.
type splitter struct {
	codec      *batch.Codec
	compressor *recompress.Compressor
	source     entry.Entry
	info       batch.Info
	yield      func(entry.Entry) bool

	builder batch.Builder
	base    int64 // This is the offset of the builder's first record.
	stopped bool
	err     error
}

func (s *splitter) add(r *batch.View) {
	// Adding fails if the create times of two records are too far apart for one batch.
	if s.builder.Count() > 0 && s.builder.Size()+len(r.Encoded()) <= maxPart && s.builder.AddView(r) == nil {
		return
	}
	if s.flush(); !s.stopped {
		s.base, s.err = r.Offset, s.builder.AddView(r)
		s.stopped = s.err != nil
	}
}

func (s *splitter) flush() {
	if s.stopped || s.builder.Count() == 0 {
		return
	}
	producer := s.info.Producer
	if producer.Idempotent() {
		producer.Sequence = batch.NextSequence(producer.Sequence, int(s.base-s.info.BaseOffset))
	}
	part := entry.Entry{Header: s.source.Header}
	part.Offset = meta.Offset(s.base)
	if part.Payload, s.err = s.encode(producer); s.err == nil {
		batch.SetBase(part.Payload, s.base, s.info.LeaderEpoch)
	}
	s.stopped = s.err != nil || !s.yield(part)
}

// encode seals the builder. The part keeps the codec of its batch, which the stream's consumers are known to
// read, unless it is smaller without.
func (s *splitter) encode(producer batch.Producer) ([]byte, error) {
	compression := s.info.Compression
	if s.builder.Size() < minCompressed {
		compression = batch.None
	}
	if compression == batch.None || compression == batch.Zstd {
		return s.codec.SealLarge(&s.builder, compression, producer)
	}
	plain, err := s.codec.SealLarge(&s.builder, batch.None, producer)
	if err != nil {
		return nil, err
	}
	compressed, err := s.compressor.Recompress(s.codec, plain, recompress.Target{Compression: compression})
	if err != nil {
		return nil, err
	}
	if len(compressed) >= len(plain) {
		return plain, nil
	}
	return compressed, nil
}
