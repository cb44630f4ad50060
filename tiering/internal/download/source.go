package download

import (
	"context"

	"github.com/varve-io/varve/tiering/bucket"
)

// BlockSource is a list of blocks in the order in which they are read. It must not change, because
// downloads outlive the call that was given it. Its methods are called concurrently.
type BlockSource interface {
	// Len returns the number of blocks.
	Len() int
	// Block describes a block. It is called under the cache's mutex, so it must be cheap and take no lock.
	Block(i int) BlockInfo
	// Object returns the key of a block's object in the bucket.
	Object(i int) string
	// Verify checks the bytes of a block.
	Verify(i int, data []byte) error
	// Load gets and verifies a single block, with retries, and reports any damage.
	Load(ctx context.Context, i int) (Piece, error)
}

// BlockInfo says where a block is cached and how long it is. It begins at Key.At of its object.
type BlockInfo struct {
	Key CacheKey
	Len int64
}

// runReader gets the blocks [from, to) of a source with few requests, and gives each in order as soon as it is
// verified. It leaves out the blocks that fail. The caller loads those singly, which reports the error.
type runReader func(ctx context.Context, src BlockSource, from, to int, give func(i int, data []byte))

// readAdjacent is the [runReader] for blocks without gaps in one object. It takes what the disk cache has,
// and makes one request for each run of the others.
func (d *Downloader) readAdjacent(ctx context.Context, src BlockSource, from, to int, give func(i int, data []byte)) {
	runStart := from
	for i := from; i < to; i++ {
		if ctx.Err() != nil {
			return
		}
		block := src.Block(i)
		cached := d.cache.readDisk(block.Key, block.Len, func(data []byte) error { return src.Verify(i, data) })
		if cached == nil {
			continue
		}
		d.requestAdjacent(ctx, src, runStart, i, give)
		if ctx.Err() != nil {
			return
		}
		give(i, cached)
		runStart = i + 1
	}
	if ctx.Err() == nil {
		d.requestAdjacent(ctx, src, runStart, to, give)
	}
}

// requestAdjacent gets the blocks [from, to), if there are any, with one paced request.
func (d *Downloader) requestAdjacent(ctx context.Context, src BlockSource, from, to int, give func(i int, data []byte)) {
	if from == to {
		return
	}
	lengths := make([]int64, to-from)
	for i := range lengths {
		lengths[i] = src.Block(from + i).Len
	}
	pause := d.pacer.request(len(lengths), bucket.Sum(lengths))
	// The error is reported when the missing blocks are loaded singly.
	_ = d.getParts(ctx, src.Object(from), src.Block(from).Key.At, lengths, d.cache.buffers.Get, func(i int, data []byte) {
		if src.Verify(from+i, data) == nil {
			give(from+i, data)
		}
		if ctx.Err() == nil {
			pause(len(data))
		}
	})
}

// maxGap is how many bytes a request downloads between two blocks rather than be split in two.
const maxGap = 64 << 10

// readScattered is the [runReader] for blocks with gaps, in several objects. Blocks that lie close together
// share a request. It leaves out the others, so that they are loaded in parallel.
func (d *Downloader) readScattered(ctx context.Context, src BlockSource, from, to int, give func(i int, data []byte)) {
	for from < to && ctx.Err() == nil {
		end := from + 1
		for end < to && d.sharesRequest(src.Block(end-1), src.Block(end)) {
			end++
		}
		if end-from > 1 {
			d.requestWithGaps(ctx, src, from, end, give)
		}
		from = end
	}
}

// sharesRequest reports whether the request for a block should continue to the next one.
func (d *Downloader) sharesRequest(block, next BlockInfo) bool {
	if next.Key.Object != block.Key.Object {
		return false
	}
	gap := next.Key.At - (block.Key.At + block.Len)
	if gap < 0 || gap > maxGap {
		return false
	}
	return !d.cache.diskKnows(next.Key)
}

// requestWithGaps gets the ascending blocks [from, to) of one object with one request.
func (d *Downloader) requestWithGaps(ctx context.Context, src BlockSource, from, to int, give func(i int, data []byte)) {
	const gap = -1
	var lengths []int64
	var blockOfPart []int // For each length, its block or gap.
	start := src.Block(from).Key.At
	at := start
	for i := from; i < to; i++ {
		block := src.Block(i)
		if block.Key.At > at {
			lengths = append(lengths, block.Key.At-at)
			blockOfPart = append(blockOfPart, gap)
		}
		lengths = append(lengths, block.Len)
		blockOfPart = append(blockOfPart, i)
		at = block.Key.At + block.Len
	}
	// The error is reported when the missing blocks are loaded singly.
	_ = d.getParts(ctx, src.Object(from), start, lengths, bucket.Fresh, func(part int, data []byte) {
		i := blockOfPart[part]
		if i == gap {
			return
		}
		if src.Verify(i, data) == nil {
			give(i, data)
		}
	})
}
