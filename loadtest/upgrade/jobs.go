package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// callQueue begins a line for [cli.request]. The name of a method follows.
const callQueue = "POST /varve.v1.QueueService/"

// leaseSample has a lease that lasts through all upgrades and rollbacks. A restore must end it.
func leaseSample() sample {
	const request = ` Content-Type:application/json < {"stream":"@/leased","group":"q",`
	receive := func(ctx context.Context, c cli, d *dataset) error {
		a, err := c.request(ctx, d.expand(callQueue+"Receive"+request+`"wait":"60s"}`))
		if err != nil {
			return err
		}
		var response struct{ Deliveries []struct{ Receipt string } }
		if err := json.Unmarshal([]byte(a.Body), &response); err != nil {
			return err
		}
		if len(response.Deliveries) != 1 {
			return fmt.Errorf("received %s, want one job", a.Body)
		}
		d.receipt = response.Deliveries[0].Receipt
		return nil
	}
	const state = `queue job @/leased 0:0 --group q --json -> "state":`
	return sample{
		features: []string{"queue-jobs"},
		write:    action{[]string{"stream create @/leased", "queue configure @/leased --group q --lease 1h", "held | append @/leased"}, receive},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			if d.restored {
				return d.run(ctx, c, lines(state+`"waiting"`))
			}
			return d.run(ctx, c, lines(state+`"running"`))
		}},
		resume: action{then: func(ctx context.Context, c cli, d *dataset) error {
			ack := d.expand(callQueue+"Ack"+request) + fmt.Sprintf(`"receipts":[%q]}`, d.receipt)
			if d.restored {
				return errors.Join(c.answers(ctx, ack, http.StatusBadRequest),
					d.run(ctx, c, lines("queue work @/leased --group q --limit 1 --exec cat -> ^held$")))
			}
			return errors.Join(c.answers(ctx, ack, http.StatusOK), d.run(ctx, c, lines(state+`"done"`)))
		}},
	}
}

// jobSample has a queue with a back-off and a rate limit, and a postponed, a retrying and a cancelled job.
func jobSample() sample {
	const queue = " @/paced --group q"
	const work, job = "queue work" + queue + " --limit 1 --exec ", "queue job --json" + queue
	return sample{
		features: []string{"queue-jobs"},
		write: lines("stream create @/paced", "queue configure"+queue+" --backoff 10h --max-backoff 20h --rate-limit 500/s --outage-grace 9m",
			"postponed | append @/paced", work+"false --postpone-code 1 --postpone-delay 10h",
			"retrying | append @/paced", work+"false",
			"cancelled | append @/paced", "queue cancel"+queue+" 0:2"),
		views:  []string{"queue describe" + queue},
		verify: lines(job+` 0:0 -> "delayed","failures":0`, job+` 0:1 -> "retrying","failures":1`, job+` 0:2 -> "cancelled"`),
		resume: lines("next | append @/paced", work+"cat -> ^next$"),
	}
}
