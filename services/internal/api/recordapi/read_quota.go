package recordapi

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/tiering"
)

// limitsReads reports whether a namespace has a rate of bytes out. Such a namespace gets no signed
// URLs, because their holder can read a segment any number of times without the broker.
func (c *state) limitsReads(namespace string) bool {
	return c.core.Quotas.Tenant(namespace).Limit(quota.BytesOut) > 0
}

// meteredBlocks reads a range of a segment at the rate of its namespace.
func (c *state) meteredBlocks(ctx context.Context, by api.Caller, key tiering.SegmentKey, r SegmentRange) (int64, iter.Seq2[[]byte, error], error) {
	namespace := key.Shard.Stream.Namespace
	if err := c.core.AdmitOut(ctx, by, namespace); err != nil {
		return 0, nil, err
	}
	size, blocks, err := c.broker.Reads().Blocks(ctx, key, r.First, r.Length, func() meta.Offset { return c.confirmedStart(ctx, key.Shard) })
	if err != nil {
		return 0, nil, err
	}
	return size, func(yield func([]byte, error) bool) {
		var due time.Time
		for data, err := range blocks {
			if err == nil {
				err = c.core.Pause(ctx, time.Until(due))
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if due = time.Now().Add(c.core.ChargeOut(namespace, len(data))); !yield(data, nil) {
				return
			}
		}
	}, nil
}

// size returns the bytes that a page is charged.
func (p *Page) size() (n int) {
	for i := range p.Batches {
		n += len(p.Batches[i].Data)
	}
	for i := range p.Records {
		r := &p.Records[i]
		n += len(r.Key) + len(r.Value)
		for _, h := range r.Headers {
			n += len(h.Key) + len(h.Value)
		}
	}
	return n
}

// nextCharged is next for a single read, which is slowed or refused above the rate of bytes out.
func (c *cursor) nextCharged(ctx context.Context) (page *Page, done bool, err error) {
	namespace := c.id.Stream.Namespace
	if c.core.Quotas.Tenant(namespace) == nil {
		return c.next(ctx)
	}
	if err := c.core.AdmitOut(ctx, c.caller, namespace); err != nil {
		return nil, false, err
	}
	if page, done, err = c.next(ctx); err != nil {
		return nil, false, err
	}
	// Concurrent reads have all passed AdmitOut.
	if err := c.core.WaitOut(ctx, c.caller, namespace, page.size()); err != nil {
		return nil, false, err
	}
	return page, done, nil
}

// charge charges a page that a session sends, and returns when the session may read the next.
func (s *readSession) charge(page *Page) (due time.Time) {
	s.broker.CountSent(s.zone, page.size())
	if t := s.core.Quotas.Tenant(s.id.Stream.Namespace); t != nil {
		return time.Now().Add(t.Charge(quota.BytesOut, int64(page.size())))
	}
	return due
}

// pauseUntil waits and sends heartbeats. A session over its rate is never refused.
func (s *readSession) pauseUntil(ctx context.Context, due time.Time) error {
	for !due.IsZero() {
		left := time.Until(due)
		if err := s.core.Pause(ctx, min(left, s.interval)); err != nil || left <= s.interval {
			return err
		}
		if err := s.heartbeat(); err != nil {
			return err
		}
	}
	return nil
}
