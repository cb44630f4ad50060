package sdk_test

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestAJobLiteralNeedsNoServer(t *testing.T) {
	ctx := t.Context()
	for receipt, want := range map[string]error{"": nil, "copied": sdk.ErrInvalid} {
		j := &sdk.Job{Receipt: receipt}
		for i, err := range []error{j.Ack(ctx), j.Nack(ctx, 0, ""), j.Extend(ctx, 0), j.Release(ctx), j.Reject(ctx, ""), j.Postpone(ctx, 1)} {
			if !errors.Is(err, want) {
				t.Errorf("method %d of a job with the receipt %q returned %v, want %v", i, receipt, err, want)
			}
		}
	}
}
