package api

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// CreateAttached returns the first shard of the internal stream of a group, which it creates if necessary.
func (c *Core) CreateAttached(ctx context.Context, source meta.StreamName, incarnation meta.Incarnation, group string, r catalog.CreateStream) (meta.ShardID, error) {
	r.Name = meta.DeadLetterStream(source, incarnation, group)
	row, _, err := c.Catalog.Streams().Create(ctx, r)
	if errors.Is(err, meta.ErrExists) {
		row, err = c.Catalog.Stream(ctx, r.Name)
	}
	if err != nil {
		return meta.ShardID{}, err
	}
	// A delete of the source that came first has not seen the new stream.
	now, err := c.Catalog.Stream(ctx, source)
	if errors.Is(err, meta.ErrNotFound) || err == nil && now.Incarnation != incarnation {
		err = errors.Join(meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", source, incarnation),
			c.DeleteDeadLetters(context.WithoutCancel(ctx), source, incarnation, group))
	}
	return row.Shard(0), err
}

// DeleteDeadLetters deletes the internal stream of a queue, if it has one.
func (c *Core) DeleteDeadLetters(ctx context.Context, source meta.StreamName, incarnation meta.Incarnation, group string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Throttle)
	defer cancel()
	_, _, err := c.Broker.Delete(ctx, meta.DeadLetterStream(source, incarnation, group), 0)
	if errors.Is(err, meta.ErrNotFound) {
		return nil
	}
	return err
}
