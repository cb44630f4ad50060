//go:build web && system

package web

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/varve-io/varve/sdk"
)

// jobsGo runs the steps of the Go driver that configure and inspect a queue.
func jobsGo(ctx context.Context, q *sdk.Queue, s step) error {
	switch s.Op {
	case "configure":
		delay := time.Duration(s.Settings.RetryDelay * float64(time.Second))
		_, err := q.Configure(ctx, sdk.QueueSettings{Ordered: s.Settings.Ordered, RetryDelay: delay, RateLimit: s.Settings.RateLimit})
		return err
	case "info":
		return infoGo(ctx, q)
	}
	var at sdk.Position
	if err := json.Unmarshal([]byte(s.Cursor), &at); err != nil {
		return err
	}
	if s.Op == "cancel" {
		job, err := q.Cancel(ctx, at)
		return printResult(job.State == sdk.JobCancelled, err)
	}
	job, err := q.Status(ctx, at)
	return printResult(fmt.Sprint(job.State, " ", job.Failures), err)
}

func infoGo(ctx context.Context, q *sdk.Queue) error {
	d, err := q.Describe(ctx)
	if err != nil {
		return err
	}
	s, count := d.GetShards()[0], map[bool]uint64{true: 1}
	figures := []uint64{s.GetReady(), s.GetLeased(), s.GetDelayed(), s.GetRetrying(), d.GetDeadLetters(), count[s.OldestReadyTime != nil], count[s.ProbingUntil != nil]}
	for i, name := range []string{"ready", "running", "delayed", "retrying", "dead", "aged", "probing"} {
		if figures[i] != 0 {
			fmt.Println(name, figures[i])
		}
	}
	return nil
}
