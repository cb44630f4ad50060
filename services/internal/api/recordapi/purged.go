package recordapi

import "github.com/varve-io/varve/sdk/batch"

// PurgeCheck is for a caller that keeps records of a feed for other readers. The function reports whether the source
// of any of them has been purged since, so that they must be read again.
func (s Records) PurgeCheck(records []Record) (purged func() bool) {
	copies := make([]*batch.Record, len(records))
	for i := range records {
		copies[i] = &records[i].Record
	}
	return s.broker.Purges().CheckAll(copies)
}
