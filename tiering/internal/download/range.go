package download

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
)

// RangeSource is blocks that lie in one object, without gaps.
type RangeSource interface {
	BlockSource
	// Checksum returns the CRC32C of a block's bytes.
	Checksum(i int) uint32
}

// ReadRange yields the bytes of a range, at most a block at a time. They are read-only, and valid until the
// next are asked for. A block's last bytes come only if all of it verifies. It ends after the first error.
func (d *Downloader) ReadRange(ctx context.Context, src RangeSource) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		sent, more := d.tryStream(ctx, src, yield)
		if more {
			d.readThroughCache(ctx, src, sent, yield)
		}
	}
}

// readThroughCache yields the part of a range that was not sent yet.
func (d *Downloader) readThroughCache(ctx context.Context, src RangeSource, sent rangeProgress, yield func([]byte, error) bool) {
	s := d.newRangeScan()
	defer s.End()
	for i := sent.blocks; i < src.Len(); i++ {
		key := src.Block(i).Key
		if ahead := s.Enter(key); ahead.Blocks > 0 {
			end := min(i+1+ahead.Blocks, src.Len())
			p := prefetch{owner: s, src: src, read: d.readAdjacent, first: i, end: end, current: true}
			p.start()
		}
		block, _, err := d.cache.Get(ctx, key, func(ctx context.Context) (Piece, error) { return src.Load(ctx, i) })
		if err != nil {
			yield(nil, err)
			return
		}
		rest, err := sent.completeBlock(block.Bytes)
		if err != nil {
			yield(nil, err)
			return
		}
		if !yield(rest, nil) {
			return
		}
		d.cache.Release(block)
		if d.times.get().distant() { // From a nearby bucket, a long range gets here only when it is read again.
			d.cache.markPassed(key)
		}
	}
}

// rangeProgress is how much of a range was sent.
type rangeProgress struct {
	blocks   int    // Whole blocks.
	bytes    int    // Of the next block.
	checksum uint32 // Of those bytes.
}

// add counts the next bytes of a block. It returns false if they are its last and it does not verify.
func (p *rangeProgress) add(src RangeSource, data []byte) bool {
	checksum := crc.Update(p.checksum, data)
	if int64(p.bytes+len(data)) < src.Block(p.blocks).Len {
		p.bytes += len(data)
		p.checksum = checksum
		return true
	}
	if checksum != src.Checksum(p.blocks) {
		return false
	}
	*p = rangeProgress{blocks: p.blocks + 1}
	return true
}

// completeBlock takes the whole, verified next block, and returns the part of it that was not sent.
func (p *rangeProgress) completeBlock(block []byte) ([]byte, error) {
	if crc.Sum(block[:p.bytes]) != p.checksum {
		return nil, meta.Errorf(meta.ErrUnavailable, "the beginning of a block was damaged in transit from the bucket: request it again")
	}
	rest := block[p.bytes:]
	*p = rangeProgress{blocks: p.blocks + 1}
	return rest, nil
}
