package feature_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// queueWorld is three brokers and the queue "workers" on the stream "n/jobs".
type queueWorld struct {
	*nodetest.Cluster
	*sdk.Queue
	ctx    context.Context
	client *sdk.Client
}

const jobsStream = "n/jobs"

func withQueue(t *testing.T, shards uint32, test func(*testing.T, *queueWorld), flags ...string) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		w := &queueWorld{Cluster: c, ctx: ctx}
		c.CreateNamespace("n")
		w.client = w.SDK(sdk.Options{})
		w.Queue = w.client.Queue(jobsStream, "workers")
		w.createJobs(shards)
		test(t, w)
	})
}

func (w *queueWorld) ok(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

func (w *queueWorld) is(err, want error) {
	w.T.Helper()
	if !errors.Is(err, want) || sdk.AppliedOf(err) != sdk.AppliedNo {
		w.T.Errorf("error = %v, want %q and nothing applied", err, want)
	}
}

func (w *queueWorld) createJobs(shards uint32) {
	w.T.Helper()
	_, err := w.client.CreateStream(w.ctx, jobsStream, sdk.CreateOptions{Shards: shards, Settings: &varvev1.StreamSettings{MaxRecordBytes: new(uint64(4 << 20))}})
	w.ok(err)
}

func (w *queueWorld) shard(n uint32) meta.ShardID {
	w.T.Helper()
	return w.Shard(jobsStream, n)
}

func (w *queueWorld) add(shard uint32, values ...string) {
	w.T.Helper()
	w.Append(w.shard(shard), values...)
}

func (w *queueWorld) configure(s sdk.QueueSettings) {
	w.T.Helper()
	_, err := w.Configure(w.ctx, s)
	w.ok(err)
}

// expect receives all available jobs, and checks their values and attempts, such as "a#1 b#2".
func (w *queueWorld) expect(want string) (jobs []*sdk.Job) {
	w.T.Helper()
	for {
		more, err := w.Receive(w.ctx, 100, 0)
		if w.ok(err); len(more) == 0 {
			break
		}
		jobs = append(jobs, more...)
	}
	slices.SortFunc(jobs, func(a, b *sdk.Job) int { return bytes.Compare(a.Value, b.Value) })
	var got []string
	for _, j := range jobs {
		got = append(got, fmt.Sprintf("%s#%d", j.Value, j.Attempt))
	}
	if strings.Join(got, " ") != want {
		w.T.Fatalf("received %q, want %q", got, want)
	}
	return jobs
}

func (w *queueWorld) letters() (all []sdk.DeadLetter) {
	w.T.Helper()
	for l, err := range w.DeadLetters(w.ctx) {
		w.ok(err)
		all = append(all, l)
	}
	return all
}

func (w *queueWorld) describe() *varvev1.DescribeQueueResponse {
	w.T.Helper()
	d, err := w.Describe(w.ctx)
	w.ok(err)
	return d
}

func (w *queueWorld) internalStreams() []catalog.StreamRow {
	w.T.Helper()
	rows, _, err := w.Any().Catalog.Streams().List(w.ctx, meta.InternalNamespace, "of/", "", 0)
	w.ok(err)
	return rows
}

// awaitEmpty returns when the first shard has no backlog.
func (w *queueWorld) awaitEmpty() {
	w.T.Helper()
	w.Eventually("the queue has no backlog", func() bool { return w.describe().GetShards()[0].GetBacklog() == 0 })
}

// jobRecord returns a job with a key and a delay, unless they are zero.
func jobRecord(key, value string, delay time.Duration) sdk.Record {
	r := sdk.Record{Key: []byte(key), Value: []byte(value)}
	if delay > 0 {
		r.Headers = []sdk.Header{sdk.Delay(delay)}
	}
	return r
}

func (w *queueWorld) put(shard uint32, records ...sdk.Record) {
	w.T.Helper()
	_, err := w.client.Append(w.ctx, jobsStream, records, sdk.AppendOptions{Shard: &shard})
	w.ok(err)
}

// await is expect for one job that may not be available at once.
func (w *queueWorld) await(want string) *sdk.Job {
	w.T.Helper()
	jobs, err := w.Receive(w.ctx, 100, time.Minute)
	if w.ok(err); len(jobs) != 1 || fmt.Sprintf("%s#%d", jobs[0].Value, jobs[0].Attempt) != want {
		w.T.Fatalf("received %+v, want %q", jobs, want)
	}
	return jobs[0]
}

func (w *queueWorld) jobs() varvev1connect.JobServiceClient {
	return varvev1connect.NewJobServiceClient(w.Any().Client.HTTP2, w.Any().Client.URL)
}

func (w *queueWorld) set(s *varvev1.QueueSettings) {
	w.T.Helper()
	w.configure(sdk.QueueSettings{})
	_, err := w.Any().Client.Queues.ConfigureQueue(w.ctx, &varvev1.ConfigureQueueRequest{Stream: jobsStream, Group: "workers", Settings: s})
	w.ok(err)
}

// job looks up a job of the first shard.
func (w *queueWorld) job(offset uint64) (job *varvev1.JobStatus) {
	w.T.Helper()
	w.Eventually("the job is found", func() bool {
		r, err := w.jobs().GetJob(w.ctx, &varvev1.GetJobRequest{Stream: jobsStream, Group: "workers", Offset: offset})
		job = r.GetJob()
		return err == nil
	})
	return job
}

func (w *queueWorld) wantStates(want string) {
	w.T.Helper()
	for offset, state := range strings.Fields(want) {
		if job := w.job(uint64(offset)); job.GetState().String() != "JOB_STATE_"+state {
			w.T.Errorf("job %d is {%v}, want %s", offset, job, state)
		}
	}
}

func (w *queueWorld) wantCancel(offset uint64, want string) {
	w.T.Helper()
	r, err := w.jobs().CancelJob(w.ctx, &varvev1.CancelJobRequest{Stream: jobsStream, Group: "workers", Offset: offset})
	if w.ok(err); r.GetJob().GetState().String() != "JOB_STATE_"+want {
		w.T.Errorf("job %d is {%v} after its cancellation, want %s", offset, r.GetJob(), want)
	}
}

// figures returns the counts of jobs that are not zero, such as "ready 2, running 1".
func (w *queueWorld) figures() string {
	w.T.Helper()
	var counts [4]uint64
	d := w.describe()
	for _, s := range append(d.GetShards(), d.GetRedriven()) {
		for i, n := range []uint64{s.GetReady(), s.GetLeased(), s.GetRetrying(), s.GetDelayed() - s.GetRetrying()} {
			counts[i] += n
		}
	}
	var parts []string
	for i, name := range []string{"ready", "running", "retrying", "delayed"} {
		if counts[i] > 0 {
			parts = append(parts, fmt.Sprint(name, " ", counts[i]))
		}
	}
	return strings.Join(parts, ", ")
}

func (w *queueWorld) wantFigures(want string) {
	w.T.Helper()
	if got := w.figures(); got != want {
		w.T.Errorf("the queue has the jobs %q, want %q", got, want)
	}
}
