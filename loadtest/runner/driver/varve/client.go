package varve

import (
	"context"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/sdk"
)

type client struct {
	sdk       *sdk.Client
	namespace string
}

func (c *client) name(s driver.Stream) string { return c.namespace + "/" + s.Name }

func (c *client) Close() error { return c.sdk.Close() }

func (c *client) Create(ctx context.Context, s driver.Stream) error {
	_, err := c.sdk.CreateStream(ctx, c.name(s), sdk.CreateOptions{Shards: uint32(s.Shards)})
	for shard := 0; shard < s.Shards && err == nil; shard++ {
		_, err = c.Tail(ctx, s, uint32(shard))
	}
	return err
}

func (c *client) Delete(ctx context.Context, s driver.Stream) error {
	_, err := c.sdk.DeleteStream(ctx, c.name(s), 0)
	return err
}

func (c *client) Tail(ctx context.Context, s driver.Stream, shard uint32) (uint64, error) {
	tail, err := c.sdk.CheckTail(ctx, sdk.Shard{Stream: c.name(s), Number: shard})
	return tail.Next, err
}

func (c *client) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	// read returns the offset behind the last record.
	read := func(options ...sdk.ReadOption) (next uint64, _ error) {
		for r, err := range c.sdk.Read(ctx, c.name(s), append(options, sdk.Reuse())...) {
			if err != nil {
				return 0, err
			}
			each(driver.Position{Shard: r.Shard, Offset: r.Offset}, r.Value)
			next = r.Offset + 1
		}
		return next, nil
	}
	if follow {
		_, err := read(sdk.FromStart(), sdk.Follow())
		return err
	}
	for shard := range uint32(s.Shards) {
		tail, err := c.Tail(ctx, s, shard)
		if err != nil {
			return err
		}
		next, err := read(sdk.InShard(shard), sdk.FromStart(), sdk.Limit(tail))
		if err == nil && next < tail { // a read may end at an older tail, and that alone is no loss
			_, err = read(sdk.InShard(shard), sdk.FromOffset(next), sdk.Limit(tail-next), sdk.Follow())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
