package model

import "testing"

func TestJobsOutlastEveryLimit(t *testing.T) {
	for i, limit := range []string{"TTL", "time of expiry", "retention by age", "retention by records"} {
		t.Run(limit, func(t *testing.T) {
			mustPass(t, history{seed: uint64(1 + i), steps: []step{{func(r *run) { r.holdJobsBeyond(limit) }, uint64(1 + i)}}})
		})
	}
}
