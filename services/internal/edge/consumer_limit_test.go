package edge_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/broker"
)

func TestMemberReportsAShardThatHasNoSpaceForItsPosition(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs, client := c.createJobs("jobs", 1), c.dial(allBrokers)
		c.addJobs(jobs, 3)
		leader, groups := c.Leader(jobs.Shard(0)), 0
		for _, size := range []int{entry.MaxMetadata, 0} {
			var err error
			for ; err == nil; groups++ {
				_, err = leader.Broker.Commit(t.Context(), jobs.Shard(0), broker.Commit{Group: fmt.Sprint(groups), Metadata: strings.Repeat("m", size)})
			}
			if !errors.Is(err, meta.ErrExhausted) {
				t.Fatal(err)
			}
		}
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(time.Minute)
		w.with(func() {
			if len(w.problems) == 0 || !errors.Is(w.problems[0], sdk.ErrExhausted) {
				t.Errorf("OnError got %v, want an ErrExhausted", w.problems)
			}
		})
		if err := client.ForgetPosition(t.Context(), sdk.Shard{Stream: "n/jobs"}, "0"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantHandled(t, 3, w)
	})
}
