package feature_test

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
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestMemberReportsAShardThatHasNoSpaceForItsPosition(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		jobs, client := c.Create("n/jobs", 1), c.SDK(sdk.Options{})
		c.Fill(jobs, 3)
		leader, groups := c.Leader(jobs[0]), 0
		for _, size := range []int{entry.MaxMetadata, 0} {
			var err error
			for ; err == nil; groups++ {
				_, err = leader.Broker.Commit(t.Context(), jobs[0], broker.Commit{Group: fmt.Sprint(groups), Metadata: strings.Repeat("m", size)})
			}
			if !errors.Is(err, meta.ErrExhausted) {
				t.Fatal(err)
			}
		}
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		c.Within(time.Minute, "the worker reports a problem", func() (reported bool) {
			w.with(func() { reported = len(w.problems) > 0 })
			return reported
		})
		w.with(func() {
			if len(w.problems) == 0 || !errors.Is(w.problems[0], sdk.ErrExhausted) {
				t.Errorf("OnError got %v, want an ErrExhausted", w.problems)
			}
		})
		if err := client.ForgetPosition(t.Context(), sdk.Shard{Stream: "n/jobs"}, "0"); err != nil {
			t.Fatal(err)
		}
		awaitCommitted(c, 3, w)
		wantHandled(t, 3, w)
	})
}
