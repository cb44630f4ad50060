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
	rows, _, err := w.Any().Catalog.Streams(w.ctx, meta.InternalNamespace, "of/", "", 0)
	w.ok(err)
	return rows
}

// awaitEmpty returns when the first shard has no backlog.
func (w *queueWorld) awaitEmpty() {
	w.T.Helper()
	w.Eventually("the queue has no backlog", func() bool { return w.describe().GetShards()[0].GetBacklog() == 0 })
}
