package broker

import (
	"context"

	"github.com/varve-io/varve/services/internal/replica"
)

// ReserveOpening reserves the space for opening a shard whose base has the given size.
func (b *Broker) ReserveOpening(ctx context.Context, base int) (release func(), err error) {
	return (&shard{b: b}).reserveOpening(ctx, &replica.Assignment{Base: &replica.Base{State: make([]byte, base)}})
}
