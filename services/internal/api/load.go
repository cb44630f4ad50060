package api

import (
	"context"

	"github.com/varve-io/varve/services/internal/cluster/load"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Load tells the controller what has recently been written to this broker.
func (s Stats) Load(ctx context.Context, p access.Principal) (load.Report, error) {
	if err := s.requireBroker(ctx, p); err != nil {
		return load.Report{}, err
	}
	return s.broker.Load(), nil
}
