package durable

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// A pool is some clients that share the requests for a set of streams.
type pool struct {
	streams *Streams
	clients []*client
}

func (s *Streams) newPool(size int) pool {
	p := pool{streams: s}
	for range size {
		p.clients = append(p.clients, newClient(s.endpoint))
	}
	return p
}

// Close closes all connections.
func (p pool) Close() {
	for _, c := range p.clients {
		c.close()
		p.streams.retries += c.retries
	}
}

// eachClient calls work for all clients at the same time.
func (p pool) eachClient(ctx context.Context, work func(ctx context.Context, c *client, number int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for number, c := range p.clients {
		group.Go(func() error { return work(ctx, c, number) })
	}
	return group.Wait()
}

// eachStream calls work once for every stream, with the next client that is free.
func (p pool) eachStream(ctx context.Context, work func(ctx context.Context, c *client, stream int) error) error {
	var taken atomic.Int64
	return p.eachClient(ctx, func(ctx context.Context, c *client, _ int) error {
		for {
			stream := int(taken.Add(1)) - 1
			if stream >= p.streams.Len() {
				return nil
			}
			if err := work(ctx, c, stream); err != nil {
				return err
			}
		}
	})
}
