package edge

import (
	"context"
	"time"
)

// versioningTimeout is how long a purge waits to learn whether the bucket keeps old versions.
const versioningTimeout = 3 * time.Second

// keepsOldVersions reports whether the bucket is known to keep deleted objects. A purge does
// not depend on the answer, so a failure is only logged.
func (s *Server) keepsOldVersions(ctx context.Context) bool {
	if s.opts.Versioned == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, versioningTimeout)
	defer cancel()
	keeps, err := s.opts.Versioned.KeepsOldVersions(ctx)
	if err != nil {
		s.opts.Logger.Info("cannot tell whether the bucket keeps old versions of the purged objects; the check needs s3:GetBucketVersioning", "error", err)
	}
	return keeps
}
