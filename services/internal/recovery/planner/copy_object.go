package planner

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
)

func (c *copier) copyObject(ctx context.Context, o *object) error {
	defer c.progress(o.Size)
	held := min(o.Size, largestLoad)
	if err := c.memory.Acquire(ctx, held); err != nil {
		return err
	}
	defer c.memory.Release(held)
	if o.Present {
		sum := crc.New()
		_, err := io.Copy(sum, io.NewSectionReader(&pieces{ctx: ctx, from: c.to.Bucket(), Info: o.Info}, 0, o.Size))
		if err == nil && sum.Sum32() == o.CRC32C || err != nil && !damaged(err) {
			return err
		}
	}
	err := c.transfer(ctx, o.Info, &o.CRC32C)
	if errors.Is(err, meta.ErrCorrupt) && c.reported[o.Shard] && !o.Present {
		_ = c.note(o.Shard, o.Key, err)
		err = c.transfer(ctx, o.Info, nil)
	}
	return c.note(o.Shard, o.Key, err)
}

// transfer copies an object, provided that it has the checksum, which may be nil.
func (c *copier) transfer(ctx context.Context, info bucket.Info, sum *uint32) error {
	began := time.Now()
	source := &pieces{ctx: ctx, from: c.p.source.Bucket(), Info: info, wide: c.wide.Load()}
	body := bucket.At(source, info.Size)
	if info.Size <= largestLoad {
		data, err := source.get(0, info.Size)
		if err != nil {
			return err
		}
		if sum != nil && crc.Sum(data) != *sum {
			return meta.Errorf(meta.ErrCorrupt, "object %s: checksum mismatch: got %08x, want %08x", info.Key, crc.Sum(data), *sum)
		}
		body = bucket.Bytes(data)
	}
	_, err := c.to.Bucket().Put(ctx, info.Key, body, bucket.PutOptions{CRC32C: sum, Parallel: source.wide})
	if info.Size >= rangeSize {
		c.wide.Store(err == nil && float64(info.Size) >= wideRate*time.Since(began).Seconds())
	}
	if err == nil && time.Since(began) < quickTransfer {
		c.mu.Lock()
		defer c.mu.Unlock()
		more := min(info.Size, c.withheld)
		c.withheld -= more
		c.memory.Release(more)
	}
	return err
}

// pieces reads an object, a piece at a time.
type pieces struct {
	bucket.Info
	wide bool
	ctx  context.Context
	from bucket.Bucket

	mu     sync.Mutex
	recent []piece
}

type piece struct {
	at   int64
	data []byte
}

// get reads a range over several connections if the link is wide.
func (p *pieces) get(at, n int64) ([]byte, error) {
	if !p.wide {
		return p.from.Get(p.ctx, p.Key, at, n)
	}
	data := make([]byte, n)
	reads, ctx := errgroup.WithContext(p.ctx)
	for start := int64(0); start < n; start += rangeSize {
		part := data[start:min(start+rangeSize, n)]
		reads.Go(func() error {
			return p.from.Parts(ctx, p.Key, at+start, []int64{int64(len(part))}, func(int) []byte { return part }, func(int, []byte) {})
		})
	}
	return data, reads.Wait()
}

func (p *pieces) ReadAt(b []byte, at int64) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n < len(b) {
		if at >= p.Size {
			return n, io.EOF
		}
		start := at / pieceSize * pieceSize
		i := slices.IndexFunc(p.recent, func(x piece) bool { return x.at == start })
		if i < 0 {
			data, err := p.get(start, min(pieceSize, p.Size-start))
			if err != nil {
				return n, err
			}
			p.recent, i = slices.Insert(p.recent[:min(len(p.recent), largestLoad/pieceSize-1)], 0, piece{start, data}), 0
		}
		copied := copy(b[n:], p.recent[i].data[at-start:])
		n, at = n+copied, at+int64(copied)
	}
	return n, nil
}
