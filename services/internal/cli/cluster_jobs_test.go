package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func exampleJobs() []*sdk.BrokerJobs {
	now := time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(-d)) }
	report := func(broker string, jobs ...*sdk.BackgroundJob) *sdk.BrokerJobs {
		return &sdk.BrokerJobs{Broker: broker, State: varvev1.BrokerJobsState_BROKER_JOBS_STATE_REPORTED, ReportTime: ago(0), Jobs: jobs}
	}
	return []*sdk.BrokerJobs{
		report("b1",
			&sdk.BackgroundJob{Name: "archive", Successes: 40, LastSuccessTime: ago(time.Second), Failures: 1, LastFailureTime: ago(time.Hour), LastError: "slow down"},
			&sdk.BackgroundJob{Name: "purge"},
			&sdk.BackgroundJob{Name: "scrub", Failures: 2, LastFailureTime: ago(time.Minute), LastError: "a\tb\nc\x1b[2J\u202e", Failing: true}),
		report("b2",
			&sdk.BackgroundJob{
				Name: "archive", Successes: 2, LastSuccessTime: ago(20 * time.Minute), Failures: 30, LastFailureTime: ago(5 * time.Second), LastError: "access denied",
				Running: 1, Backlog: 12, Waiting: durationpb.New(19 * time.Minute), Stalled: true, Failing: true,
			},
			&sdk.BackgroundJob{Name: "purge", Successes: 3, LastSuccessTime: ago(time.Minute)},
			&sdk.BackgroundJob{Name: "scrub", Successes: 1, LastSuccessTime: ago(time.Minute)}),
		{Broker: "b3", State: varvev1.BrokerJobsState_BROKER_JOBS_STATE_NO_ANSWER, Unknown: "it did not answer: \a"},
	}
}

func wantJobsText(t *testing.T, show func(io.Writer, palette, []*sdk.BrokerJobs), brokers []*sdk.BrokerJobs, want string) {
	t.Helper()
	var got strings.Builder
	if err := printText(&got, func(w io.Writer) { show(w, palette{}, brokers) }); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.TrimPrefix(want, "\n"), got.String()); diff != "" {
		t.Errorf("output (-want +got):\n%s", diff)
	}
}

func TestClusterJobsPrintsOneRowForEachJob(t *testing.T) {
	wantJobsText(t, printAllJobs, exampleJobs(), `
JOB      BROKERS  OLDEST SUCCESS  SUCCESSES  FAILURES  RUNNING  BACKLOG  STATE
archive  2        20m ago         42         31        1        12       stalled on b2
purge    2        1m ago          3          0         0        0        ok
scrub    2        never           1          2         0        0        failing on b1

archive on b2: no success for 19m; last failure 5s ago: access denied
scrub on b1: last failure 1m ago: a\tb\nc\x1b[2J\u202e
the jobs of broker b3 are unknown: it did not answer: \a
2 of 3 brokers reported
`)
}

func TestClusterJobsPrintsOneJobByBroker(t *testing.T) {
	brokers := exampleJobs()
	if err := keepOnlyJob(brokers, "archive"); err != nil {
		t.Fatal(err)
	}
	wantJobsText(t, printOneJob, brokers, `
BROKER  LAST SUCCESS  LAST FAILURE  SUCCESSES  FAILURES  RUNNING  BACKLOG  WAITING  STATE
b1      1s ago        1h ago        40         1         0        0        0s       ok
b2      20m ago       5s ago        2          30        1        12       19m      stalled

archive on b1: last failure 1h ago: slow down
archive on b2: no success for 19m; last failure 5s ago: access denied
the jobs of broker b3 are unknown: it did not answer: \a
2 of 3 brokers reported
`)
}

func TestClusterJobsRefusesAnUnknownJobOnlyIfAllBrokersReported(t *testing.T) {
	if err := keepOnlyJob(exampleJobs()[:2], "other"); err == nil {
		t.Error("no error for a job that no broker has, want one")
	}
	if err := keepOnlyJob(exampleJobs(), "other"); err != nil {
		t.Errorf("error for a job that the silent broker may have = %v, want none", err)
	}
}
