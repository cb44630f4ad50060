package node

import (
	"context"
	"time"

	"github.com/varve-io/varve/services/internal/base/limit/quota"
)

// quotaLoadWait is how long a start waits for the quotas before it serves without them.
const quotaLoadWait = 2 * time.Second

// runQuotas loads the quotas, keeps them current, and exports their metrics.
func (n *Node) runQuotas(quotas *quota.Registry) {
	ctx, cancel := context.WithTimeout(n.Group.Context(), quotaLoadWait)
	defer cancel()
	_, _ = quotas.Reload(ctx) // Run tries again and counts the failures.
	n.Registry.MustRegister(quotas)
	n.Group.Go("quotas", quotas.Run)
}
