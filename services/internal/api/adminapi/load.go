package adminapi

import (
	"context"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

// Load tells the controller what has recently been written to this broker.
func (s Stats) Load(ctx context.Context, by api.Caller) (load.Report, error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return load.Report{}, err
	}
	return s.broker.Load(), nil
}
