package nodetest

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

// Latency is how long the bucket takes to answer. A request takes effect half-way.
type Latency struct {
	Read, Write time.Duration
	Jitter      float64 // Each request takes up to this fraction more or less, so that requests overtake each other.
}

// listPage is the number of keys that S3 lists in one response.
const listPage = 1000

// slowBucket delays the requests to a bucket.
type slowBucket struct {
	bucket.Bucket
	Latency
	inFlight *atomic.Int64
	traffic  *trafficMeter
}

// slow returns a bucket as the cluster reaches it.
func (c *Cluster) slow(b bucket.Bucket) bucket.Bucket {
	switch {
	case c.opts.Latency != nil:
		return &slowBucket{b, *c.opts.Latency, &c.requests, &c.traffic}
	case c.synthetic:
		return &slowBucket{b, Latency{Read: 40 * time.Millisecond, Write: 80 * time.Millisecond}, &c.requests, &c.traffic}
	}
	return b
}

// roundTrip sends a request. If ctx ends on the way there or back, it returns an error of the kind cut.
func (b *slowBucket) roundTrip(ctx context.Context, d time.Duration, cut error, send func() error) error {
	if d == 0 {
		return send()
	}
	defer b.traffic.begin()()
	travel := func() bool {
		b.inFlight.Add(1)
		defer b.inFlight.Add(-1)
		select {
		case <-time.After(time.Duration(float64(d/2) * (1 + b.Jitter*(2*rand.Float64()-1)))):
			return true
		case <-ctx.Done():
			return false
		}
	}
	if travel() {
		if err := send(); travel() {
			return err
		}
	}
	return fmt.Errorf("%w: %w", cut, context.Cause(ctx))
}

func (b *slowBucket) read(ctx context.Context, send func() error) error {
	return b.roundTrip(ctx, b.Read, bucket.ErrUnavailable, send)
}

func (b *slowBucket) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (info bucket.Info, err error) {
	err = b.roundTrip(ctx, b.Write, bucket.ErrUnknown, func() error {
		info, err = b.Bucket.Put(ctx, key, body, o)
		return err
	})
	return info, err
}

func (b *slowBucket) Delete(ctx context.Context, keys []string) error {
	return b.roundTrip(ctx, b.Write, bucket.ErrUnknown, func() error { return b.Bucket.Delete(ctx, keys) })
}

func (b *slowBucket) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = b.read(ctx, func() error {
		data, err = b.Bucket.Get(ctx, key, offset, length)
		return err
	})
	return data, err
}

func (b *slowBucket) Load(ctx context.Context, key string, limit int64) (data []byte, info bucket.Info, err error) {
	err = b.read(ctx, func() error {
		data, info, err = b.Bucket.Load(ctx, key, limit)
		return err
	})
	return data, info, err
}

func (b *slowBucket) Head(ctx context.Context, key string) (info bucket.Info, err error) {
	err = b.read(ctx, func() error {
		info, err = b.Bucket.Head(ctx, key)
		return err
	})
	return info, err
}

// Parts waits before it reads, because the caller gets each part as soon as it is read.
func (b *slowBucket) Parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	if err := b.read(ctx, func() error { return nil }); err != nil {
		return err
	}
	return b.Bucket.Parts(ctx, key, offset, lengths, buffer, each)
}

// List makes one round trip for each page.
func (b *slowBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for last := after; ; {
			var page []bucket.Info
			err := b.read(ctx, func() error {
				for info, err := range b.Bucket.List(ctx, prefix, last) {
					if err != nil || len(page) == listPage {
						return err
					}
					page = append(page, info)
				}
				return nil
			})
			for _, info := range page {
				if !yield(info, nil) {
					return
				}
				last = info.Key
			}
			if err != nil {
				yield(bucket.Info{}, err)
			}
			if err != nil || len(page) < listPage {
				return
			}
		}
	}
}
