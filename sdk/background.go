package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// BrokerJobs are the background jobs of one broker, or the reason why they are unknown.
	BrokerJobs = varvev1.BrokerJobs
	// BackgroundJob is the status of one background job, such as archiving, on one broker.
	BackgroundJob = varvev1.BackgroundJob
)

// BackgroundJobs returns the background jobs of every broker, sorted by broker. A broker that does
// not report is listed with the reason, and causes no error.
func (c *Client) BackgroundJobs(ctx context.Context) ([]*BrokerJobs, error) {
	r, err := call(ctx, c, "list the background jobs", readOnly, &varvev1.ListBackgroundJobsRequest{},
		func(e *endpoint, ctx context.Context, r *varvev1.ListBackgroundJobsRequest) (*varvev1.ListBackgroundJobsResponse, error) {
			return e.background.ListBackgroundJobs(ctx, r)
		})
	return r.GetBrokers(), err
}
