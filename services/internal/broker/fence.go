package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// FenceOf returns the fence of a shard as its leader has confirmed it. The token is empty if there is none.
func (b *Broker) FenceOf(ctx context.Context, id meta.ShardID) (string, bool, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return "", false, err
	}
	var token string
	var strict bool
	_, _, err = s.commandAnd(ctx, &replica.Propose{Kind: replica.CheckTail}, 0, func() { token, strict = s.core().FenceToken() })
	if err != nil {
		return "", false, err
	}
	return token, strict, nil
}

// InheritFence sets a fence that another shard has, unless this shard has one of its own.
func (b *Broker) InheritFence(ctx context.Context, id meta.ShardID, token string, strict bool) error {
	p := &replica.Propose{Kind: replica.ProposeFence, Token: token, Strict: strict, FenceToken: new("")}
	_, _, err := b.command(ctx, id, p, int64(64+len(token)))
	if errors.Is(err, meta.ErrFenced) {
		return nil
	}
	return err
}
