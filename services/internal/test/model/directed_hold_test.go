package model

import "testing"

func TestJobsOutlastEveryLimit(t *testing.T) {
	for i, limit := range []string{"TTL", "time of expiry", "retention by age", "retention by records"} {
		t.Run(limit, func(t *testing.T) {
			mustPass(t, history{seed: uint64(1 + i), steps: []step{{func(r *run) { r.holdJobsBeyond(limit) }, uint64(1 + i)}}})
		})
	}
}

func TestRetentionLeavesTheJobsOfQueuesAndPushes(t *testing.T) {
	for _, seed := range []uint64{1, 3, 5} {
		h := history{seed: seed}
		for i, do := range []func(*run){
			func(r *run) {
				r.ensureNamespace("default")
				r.createIn("default", false)
			},
			(*run).configureQueue, (*run).appendJobs, (*run).work, (*run).configurePush, (*run).appendJobs,
			(*run).applyRetention, (*run).work, (*run).applyRetention,
		} {
			h.steps = append(h.steps, step{do, 100*seed + uint64(i)})
		}
		mustPass(t, h)
	}
}
