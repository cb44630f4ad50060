package cli

import (
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestAQueueWithReadyJobsIsActiveOnlyWithWorkers(t *testing.T) {
	for activity, want := range map[*varvev1.QueueActivity]string{{Partial: true}: "waiting", {}: "no workers", {Workers: 1}: "active"} {
		d := &varvev1.DescribeQueueResponse{Redriven: &varvev1.QueueShard{Backlog: 1, Ready: 1}, Activity: activity}
		if got := summarizeQueue("", "", d).State; got != want {
			t.Errorf("state with the activity %v = %q, want %q", activity, got, want)
		}
	}
}
