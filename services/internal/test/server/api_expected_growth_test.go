package server_test

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnExpectedOffsetNeedsItsShardAfterAGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 2)
		appendWith := func(o sdk.AppendOptions) error {
			o.ExpectedOffset = new(uint64(0))
			_, err := c.Any().SDK().Append(c.Context(), "n/s", []sdk.Record{{Key: []byte("seat")}}, o)
			return err
		}
		c.Must(appendWith(sdk.AppendOptions{}))
		c.Grow("n/s", 7)
		for _, idempotent := range []bool{false, true} {
			if err := appendWith(sdk.AppendOptions{Idempotent: idempotent}); !errors.Is(err, sdk.ErrInvalid) {
				t.Errorf("an append by key (idempotent: %t) = %v, want %v", idempotent, err, sdk.ErrInvalid)
			}
		}
		request := keyedRequest(c, 1, 1)
		request.ExpectedOffset = new(uint64(0))
		_, err := c.Any().Client.Whole.Produce(c.Context(), request)
		wantFailure(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT, varvev1.Applied_APPLIED_NO)
		c.Must(appendWith(sdk.AppendOptions{Shard: new(uint32(6))}))
	})
}
