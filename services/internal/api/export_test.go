package api

import (
	"context"

	"github.com/varve-io/varve/services/internal/security/access"
)

// KeepOnly takes from an unused service everything in which an operation could look something up,
// and gives it another authorizer.
func (s *Service) KeepOnly(a access.Authorizer) {
	o := s.core.opts
	*s.core = core{opts: Options{Authorizer: a, Logger: o.Logger, Now: o.Now, Throttle: o.Throttle}, draining: context.Background()}
	s.Tables.tables, s.Queues.service = nil, nil
}
