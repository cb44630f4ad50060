package api

import (
	"context"

	"github.com/varve-io/varve/services/internal/cluster/load"
)

// Load tells the controller what has recently been written to this broker.
func (s Stats) Load(ctx context.Context, by Caller) (load.Report, error) {
	if err := s.requireBroker(ctx, by); err != nil {
		return load.Report{}, err
	}
	return s.broker.Load(), nil
}
