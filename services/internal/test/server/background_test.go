package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const (
	exampleJob = "example"

	jobsReported   = varvev1.BrokerJobsState_BROKER_JOBS_STATE_REPORTED
	jobsNoAnswer   = varvev1.BrokerJobsState_BROKER_JOBS_STATE_NO_ANSWER
	jobsBrokerDown = varvev1.BrokerJobsState_BROKER_JOBS_STATE_DOWN
)

func runExampleJob(n *nodetest.Node, backlog int, pass job.Task) {
	p := job.Periodic{Name: exampleJob, Pass: pass, Every: time.Second, Patience: 5 * time.Second, Backlog: func() int { return backlog }}
	n.Node.Group.Go(exampleJob, p.Run)
}

func exampleJobOf(t *testing.T, b *varvev1.BrokerJobs) *varvev1.BackgroundJob {
	t.Helper()
	for _, j := range b.GetJobs() {
		if j.GetName() == exampleJob {
			return j
		}
	}
	t.Fatalf("report of broker %s = %v, want it to have the job %q", b.GetBroker(), b, exampleJob)
	return nil
}

// wantJobReports asks one broker for the jobs of all, and checks the state of each report.
func wantJobReports(t *testing.T, client *nodetest.Client, want ...varvev1.BrokerJobsState) []*varvev1.BrokerJobs {
	t.Helper()
	began := time.Now()
	r, err := client.Background.ListBackgroundJobs(t.Context(), &varvev1.ListBackgroundJobsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("the call took %v of simulated time, want at most 3s", took)
	}
	var got []varvev1.BrokerJobsState
	for _, b := range r.GetBrokers() {
		got = append(got, b.GetState())
		if b.GetState() != jobsReported && b.GetUnknown() == "" {
			t.Errorf("broker %s has the state %v, want a reason with it", b.GetBroker(), b.GetState())
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("states of the reports = %v, want %v: %v", got, want, r)
	}
	return r.GetBrokers()
}

func TestBackgroundJobsOfThreeBrokers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		runExampleJob(c.Nodes[0], 0, func(context.Context) error { return nil })
		runExampleJob(c.Nodes[1], 7, func(context.Context) error { return errors.New("stream secret/plans: \xff") })
		runExampleJob(c.Nodes[2], 1, func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
		c.Advance(10 * time.Second)

		for _, n := range c.Nodes {
			brokers := wantJobReports(t, n.Client, jobsReported, jobsReported, jobsReported)
			healthy, failing, blocked := exampleJobOf(t, brokers[0]), exampleJobOf(t, brokers[1]), exampleJobOf(t, brokers[2])
			successAge := brokers[0].GetReportTime().AsTime().Sub(healthy.GetLastSuccessTime().AsTime())
			for what, holds := range map[string]bool{
				"successes on a":                healthy.GetSuccesses() >= 10,
				"a recent success on a":         successAge >= 0 && successAge <= time.Second,
				"no failure on a":               healthy.GetFailures() == 0 && healthy.GetLastFailureTime() == nil,
				"no problem on a":               !healthy.GetFailing() && !healthy.GetStalled(),
				"failures on b":                 failing.GetFailures() >= 10 && failing.GetLastFailureTime() != nil,
				"no success on b":               failing.GetSuccesses() == 0 && failing.GetLastSuccessTime() == nil,
				"the error on b as valid UTF-8": failing.GetLastError() == "stream secret/plans: \uFFFD",
				"a backlog of 7 on b":           failing.GetBacklog() == 7,
				"b failing and stalled":         failing.GetFailing() && failing.GetStalled(),
				"one attempt running on c":      blocked.GetRunning() == 1,
				"c waiting for 10s":             blocked.GetWaiting().AsDuration() >= 10*time.Second,
				"c stalled but not failing":     blocked.GetStalled() && !blocked.GetFailing(),
			} {
				if !holds {
					t.Errorf("through broker %s, want %s; got\na: %v\nb: %v\nc: %v", n.ID, what, healthy, failing, blocked)
				}
			}
		}
	})
}

func TestTheClaimJobFailsDuringAnOutageOfTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		failing := func() bool {
			jobs := wantJobReports(t, c.Any().Client, jobsReported)[0].GetJobs()
			return slices.ContainsFunc(jobs, func(j *varvev1.BackgroundJob) bool { return j.GetName() == string(job.Claim) && j.GetFailing() })
		}
		end := c.BucketOutage()
		c.Advance(70 * time.Second)
		if !failing() {
			t.Error("the job is not failing after 70s without a bucket")
		}
		end()
		c.Advance(70 * time.Second)
		if failing() {
			t.Error("the job is still failing 70s after the bucket came back")
		}
	})
}

func TestBackgroundJobsNeedTheVerbMonitor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		clientWith := func(scope string) *nodetest.Client {
			token, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{scope}})
			c.Must(err)
			return c.Any().ClientWith(token.GetSecret())
		}
		wantJobReports(t, clientWith("monitor:*"), jobsReported, jobsReported, jobsReported)
		_, err := clientWith("read,append,consume,manage:shop").Background.ListBackgroundJobs(c.Context(), &varvev1.ListBackgroundJobsRequest{})
		if connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("error for the token of one namespace = %v, want permission denied", err)
		}
	})
}

func TestBackgroundJobsNameTheBrokersThatDoNotReport(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("logs/app", 1)[0], "every broker holds a replica")
		asked, last := c.Nodes[0].Client, c.Nodes[2]
		wantJobReports(t, asked, jobsReported, jobsReported, jobsReported)

		resume := last.Pause()
		wantJobReports(t, asked, jobsReported, jobsReported, jobsNoAnswer)
		resume()
		c.Settle()

		c.Must(last.Stop())
		c.Settle()
		wantJobReports(t, asked, jobsReported, jobsReported, jobsBrokerDown)
	})
}

func TestBackgroundJobsAreListedWithoutTheCatalog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		defer c.CatalogOutage()()
		for range 2 { // The second call comes after the brokers have noticed the outage.
			wantJobReports(t, c.Nodes[0].Client, jobsReported, jobsReported, jobsReported)
			c.Advance(time.Minute)
		}
	})
}
