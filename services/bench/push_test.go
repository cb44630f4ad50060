package bench

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

var (
	pushJobs  = flag.Int("push-jobs", 10_000, "the jobs in each of the three shards of BenchmarkPush")
	pushCalls = flag.Int("push-calls", 16, "its concurrent calls for each shard")
)

const pushStream, pushShards, pushKey = "users/jobs", 3, "the signing key of the benchmark"

// push-rate: the jobs a second that brokers push, against a Go worker that makes the same calls.
//
// The worker makes as many calls at once as the pushes of all shards, with the same headers. The receiver shares
// the worker's process, verifies each signature and answers at once.
func BenchmarkPush(b *testing.B) {
	for b.Loop() {
		c := startFeedCluster(b, "--push-allow=127.0.0.1")
		_, err := c.client.CreateStream(b.Context(), pushStream, sdk.CreateOptions{Shards: pushShards})
		c.must(err)
		for shard := range uint32(pushShards) {
			produce(b, c.client, pushStream, *pushJobs-1, 256, sdk.ProducerOptions{Shard: &shard}) // It appends one more.
		}
		var ratios []float64
		for i := range 1 + pairs.Count(5) { // The first pair warms up.
			pushed, worked := c.jobRate(fmt.Sprint("push-", i), c.push), c.jobRate(fmt.Sprint("work-", i), c.work)
			b.Logf("pair %d: %.0f against %.0f jobs/s: %.3f", i, pushed, worked, pushed/worked)
			ratios = append(ratios, pushed/worked)
		}
		figure(b, median(ratios[1:]))
	}
}

// jobRate returns the jobs a second of a new queue, from its first call until the brokers have all acknowledgements.
func (c *feedCluster) jobRate(group string, deliver func(ctx context.Context, group, url string) error) float64 {
	receiver := &pushReceiver{b: c.b, want: pushShards * *pushJobs, seen: map[string]bool{}, complete: make(chan struct{})}
	server := httptest.NewServer(receiver)
	defer server.Close()
	ctx, cancel := context.WithTimeout(c.b.Context(), c.patience)
	defer cancel()
	queue := c.client.Queue(pushStream, group)
	_, err := queue.Configure(ctx, sdk.QueueSettings{})
	c.must(err)
	sender, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	sender.Go(func() error { return deliver(ctx, group, server.URL) })
	select {
	case <-receiver.complete:
	case <-ctx.Done():
		c.b.Fatalf("queue %s did not deliver all jobs: %v", group, context.Cause(ctx))
	}
	for unfinished := true; unfinished; {
		d, err := queue.Describe(ctx)
		c.must(err)
		unfinished = slices.ContainsFunc(d.GetShards(), func(s *varvev1.QueueShard) bool { return s.GetBacklog() > 0 })
	}
	took := time.Since(receiver.first)
	c.b.Logf("%s made its first call after %v", group, receiver.first.Sub(began))
	cancel()
	c.must(sender.Wait())
	c.must(queue.Delete(c.b.Context()))
	return float64(receiver.want) / took.Seconds()
}

func (c *feedCluster) push(_ context.Context, group, url string) error {
	_, err := varvev1connect.NewPushServiceClient(c.http, c.url()).ConfigurePush(c.b.Context(), &varvev1.ConfigurePushRequest{
		Stream: pushStream, Group: group, Push: &varvev1.PushSettings{Url: url, Concurrency: uint32(*pushCalls)},
		Secret: "whsec_" + base64.StdEncoding.EncodeToString([]byte(pushKey)),
	})
	return err
}

// work sends the headers and the body that a push does, with its timeout.
func (c *feedCluster) work(ctx context.Context, group, url string) error {
	calls := pushShards * *pushCalls
	transport := &http.Transport{MaxIdleConnsPerHost: calls, DisableCompression: true}
	defer transport.CloseIdleConnections()
	return c.client.Queue(pushStream, group).Work(ctx, func(ctx context.Context, j *sdk.Job) error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(j.Value))
		if err != nil {
			return err
		}
		request.Header = http.Header{
			"Webhook-Id": {fmt.Sprintf("msg_%016x%016x", j.Shard, j.Offset)}, "Webhook-Timestamp": {strconv.FormatInt(time.Now().Unix(), 10)},
			"User-Agent": {"varve"}, "Content-Type": {"application/octet-stream"}, "Varve-Stream": {pushStream}, "Varve-Group": {group},
			"Varve-Shard": {strconv.Itoa(int(j.Shard))}, "Varve-Offset": {strconv.FormatUint(j.Offset, 10)}, "Varve-Attempt": {strconv.Itoa(j.Attempt)},
		}
		request.Header.Set("Webhook-Signature", pushSignature(request.Header, j.Value))
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK {
			err = errors.New(response.Status)
		}
		return errors.Join(err, response.Body.Close())
	}, sdk.WorkOptions{Concurrency: calls})
}

func pushSignature(h http.Header, body []byte) string {
	mac := hmac.New(sha256.New, []byte(pushKey))
	mac.Write([]byte(h.Get("Webhook-Id") + "." + h.Get("Webhook-Timestamp") + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// pushReceiver verifies calls, and closes complete when it has seen every job.
type pushReceiver struct {
	b        *testing.B
	want     int
	complete chan struct{}

	mu    sync.Mutex
	seen  map[string]bool
	first time.Time
}

func (p *pushReceiver) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	id, signed := r.Header.Get("Webhook-Id"), err == nil && r.Header.Get("Webhook-Signature") == pushSignature(r.Header, body)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.seen) == 0 {
		p.first = time.Now()
	}
	repeated := p.seen[id]
	if (!signed || repeated) && !p.b.Failed() {
		p.b.Errorf("call %s: valid signature %t, repeated %t; want one signed call", id, signed, repeated)
	}
	p.seen[id] = true
	if !repeated && len(p.seen) == p.want {
		close(p.complete)
	}
}
