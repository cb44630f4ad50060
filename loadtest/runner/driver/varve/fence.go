package varve

import (
	"context"
	"errors"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/sdk"
)

func (c *client) AppendIf(ctx context.Context, s driver.Stream, value []byte, expected uint64, token string) driver.Answer {
	o := sdk.AppendOptions{Shard: new(uint32), ExpectedOffset: &expected}
	if token != "" {
		o.FenceToken = &token
	}
	at, err := c.sdk.Append(ctx, c.name(s), []sdk.Record{{Value: value}}, o)
	return conditionalAnswer(at.Offset, err)
}

func (c *client) Fence(ctx context.Context, s driver.Stream, token string) driver.Answer {
	return conditionalAnswer(c.sdk.Fence(ctx, sdk.Shard{Stream: c.name(s)}, token, false))
}

func conditionalAnswer(offset uint64, err error) driver.Answer {
	a := driver.Answer{At: driver.Position{Offset: driver.NoOffset}, Err: err}
	if err == nil {
		a.Outcome, a.At.Offset = driver.Acked, offset
	} else if sdk.AppliedOf(err) == sdk.AppliedNo {
		a.Outcome = driver.Refused
		if failed, ok := errors.AsType[*sdk.Error](err); ok && failed.Is(sdk.ErrConditionFailed) {
			a.At.Offset = failed.Detail.GetConditionFailed().GetActual()
		}
	}
	return a
}
