package api

import "github.com/varve-io/varve/sdk/batch"

// PurgeCheck is for a caller that keeps records of a feed for other readers. The function reports whether the source
// of any of them may have been purged since, so that they must be read again.
func (s Server) PurgeCheck(copies []*batch.Record) (purged func() bool) {
	purges := s.core.Broker.Purges()
	known := purges.CheckAll(copies)
	return func() bool { return !purges.Confirmed() || known() }
}
