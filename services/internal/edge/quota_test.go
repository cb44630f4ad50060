package edge_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/servicetest"
)

// These tests run in bubbles, so their times are those that the server decides on.

func runQuotas(t *testing.T, service *api.Service) {
	var running sync.WaitGroup
	running.Go(func() { service.QuotaRegistry().Run(t.Context()) })
	t.Cleanup(running.Wait)
}

// limit gives namespace "a" a quota and returns a client. It creates the streams a/b and free/b.
func (w *world) limit(t *testing.T, a api.Options, q *sdk.Quota) *sdk.Client {
	t.Helper()
	service, server := newServer(w.Node, a, edge.Options{})
	w.edge = server
	w.setHandler(server.Handler())
	runQuotas(t, service)
	w.make("free/b", 1)
	if _, err := w.catalog.GetStream(t.Context(), &varvev1.GetStreamRequest{Stream: "a/b"}); err != nil {
		w.make("a/b", 1)
	}
	client, err := sdk.Dial(w.url, sdk.Options{DialContext: w.dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if _, err := client.SetQuota(t.Context(), "a", q); err != nil {
		t.Fatal(err)
	}
	return client
}

// usageOf sums the use of a resource by namespace "a" over all brokers.
func usageOf(t *testing.T, client *sdk.Client, resource string) *varvev1.ResourceUsage {
	t.Helper()
	status, err := client.GetQuota(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	sum := new(varvev1.ResourceUsage)
	for _, b := range status.GetBrokers() {
		if b.GetUnknownReason() != "" {
			t.Fatalf("broker %s did not report: %s", b.GetBroker(), b.GetUnknownReason())
		}
		for _, u := range b.GetResources() {
			if u.GetResource() == resource {
				sum.Total, sum.Delayed, sum.Refused = sum.Total+u.GetTotal(), sum.Delayed+u.GetDelayed(), sum.Refused+u.GetRefused()
			}
		}
	}
	return sum
}

func paddedNumbers(n, size int) []string {
	values := make([]string, n)
	for i := range values {
		values[i] = fmt.Sprintf("%0*d", size, i)
	}
	return values
}

func TestProducerOverItsRateLosesNothingAndStallsNobody(t *testing.T) {
	const rate, size, records = 64 << 10, 96 << 10, 20 // Each batch is more than one second's worth.
	for name, o := range map[string]sdk.ProducerOptions{
		"link": {}, "call": {Ack: sdk.AckArchive}, "not idempotent": {NotIdempotent: true}, "leader": {Ack: sdk.AckLeader},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, settings{node: roomy()}, func(t *testing.T, w *world) {
				client := w.limit(t, api.Options{}, &sdk.Quota{BytesInPerSecond: new(uint64(rate))})
				o.BatchBytes = 1 << 10
				p, free, values, began := client.Producer("a/b", o), client.Producer("free/b", sdk.ProducerOptions{}), paddedNumbers(records, size), time.Now()
				for _, v := range values {
					err := p.AppendAsync(t.Context(), sdk.Record{Value: []byte(v)}, func(_ sdk.Position, err error) {
						if err != nil {
							t.Errorf("append: %v", err)
						}
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				for range 20 {
					time.Sleep(time.Second / 2)
					sent := time.Now()
					if _, err := free.Append(t.Context(), sdk.Record{Value: []byte("x")}); err != nil || time.Since(sent) > 100*time.Millisecond {
						t.Fatalf("another namespace on the connection waited %v (%v), want no wait", time.Since(sent), err)
					}
				}
				if err := p.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				if took, ideal := time.Since(began), records*size/rate*time.Second; took < ideal*8/10 || took > 2*ideal {
					t.Errorf("the appends took %v, want about %v", took, ideal)
				}
				if got := w.values("a/b"); !slices.Equal(got, values) {
					t.Errorf("the stream has %d records, want all %d once and in order", len(got), records)
				}
				if u := usageOf(t, client, "bytes_in"); u.GetDelayed() == 0 || u.GetRefused() > 2*records {
					t.Errorf("usage = %v, want delayed batches, and few that are sent in vain", u)
				}
			})
		})
	}
}

func TestRequestsAreSlowedThenRefusedButTrimAndDeleteAreNot(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		client := w.limit(t, api.Options{}, &sdk.Quota{RequestsPerSecond: new(uint64(5))})
		results := make(chan error, 30)
		for range cap(results) {
			go func() {
				_, err := w.streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{}}})
				results <- err
			}()
		}
		synctest.Wait()
		w.put("free/b", "x")
		if _, err := w.streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "a/b"}); err != nil {
			t.Errorf("trim: %v", err)
		}
		stored := 0
		for range cap(results) {
			if err := <-results; err == nil {
				stored++
			} else if d := refused(t, err, varvev1.Reason_REASON_THROTTLED); !d.GetRetryable() || d.GetThrottled().GetRetryAfter().AsDuration() <= 0 {
				t.Errorf("detail = %v, want a time to retry after", d)
			}
		}
		if got, u := len(w.values("a/b")), usageOf(t, client, "requests"); stored != 10 || got != stored || u.GetDelayed() < 5 || u.GetRefused() != 20 {
			t.Errorf("%d appends succeeded, %d are stored, usage %v: want 5 at once, 5 slowed and 20 refused", stored, got, u)
		}
		if _, err := w.catalog.DeleteStream(t.Context(), &varvev1.DeleteStreamRequest{Stream: "a/b"}); err != nil || usageOf(t, client, "requests").GetTotal() != 11 {
			t.Errorf("delete: error %v, usage %v, want it to be free", err, usageOf(t, client, "requests"))
		}
	})
}

func TestCreationRateCoversImplicitCreations(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		client := w.limit(t, api.Options{}, &sdk.Quota{CreationsPerSecond: new(uint64(1))})
		if _, err := client.UpdateNamespace(t.Context(), "a", &sdk.NamespaceSettings{CreateOnAppend: new(true)}, 0); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for i := range 3 {
			w.make(fmt.Sprint("a/explicit", i), 1)
			w.put(fmt.Sprint("a/implicit", i), "x")
			w.put("a/b", "x")
			_, _ = w.streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "a/missing"})
		}
		if u := usageOf(t, client, "creations"); u.GetTotal() != 6 || time.Since(began) < 5*time.Second {
			t.Errorf("usage %v after %v, want 6 creations in 5 s", u, time.Since(began))
		}
	})
}

// signer is a bucket.Presigner whose URLs lead nowhere.
type signer struct{}

func (signer) Presign(context.Context, string, time.Duration) (string, error) {
	return "signed:", nil
}

func TestEveryWayToReadKeepsTheRate(t *testing.T) {
	const rate = 100 << 10
	for name, read := range map[string]func(*testing.T, *world, *sdk.Client){
		"single reads": func(_ *testing.T, w *world, _ *sdk.Client) {
			r := &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
			for page := w.read(r); len(page.GetRecords()) > 0; page = w.read(r) {
				r.Start = &varvev1.ReadRequest_Offset{Offset: page.GetNextOffset()}
			}
		},
		"the SDK": func(t *testing.T, _ *world, client *sdk.Client) {
			next := uint64(0)
			for r, err := range client.Read(t.Context(), "a/b", sdk.FromStart()) {
				if next++; err != nil || r.Offset != next-1 {
					t.Fatalf("record %d: offset %d, error %v", next-1, r.Offset, err)
				}
			}
		},
		"segments": func(t *testing.T, w *world, _ *sdk.Client) {
			found, err := w.streams.LocateSegments(t.Context(), &varvev1.LocateSegmentsRequest{Stream: "a/b"})
			if err != nil || len(found.GetSpans()) == 0 {
				t.Fatalf("found %v (%v), want spans", found, err)
			}
			for _, span := range found.GetSpans() {
				if !strings.HasPrefix(span.GetUrl(), "/") {
					t.Fatalf("URL %s bypasses the broker", span.GetUrl())
				}
				at := span.GetFirstByte()
				for _, block := range span.GetBlocks() {
					for w.getRange(t, span.GetUrl(), at, block.GetLength()) == http.StatusTooManyRequests {
						time.Sleep(time.Second)
					}
					at += uint64(block.GetLength())
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, settings{node: roomy()}, func(t *testing.T, w *world) {
				client := w.limit(t, api.Options{Presigner: signer{}}, &sdk.Quota{BytesOutPerSecond: new(uint64(rate))})
				for _, v := range paddedNumbers(20, 50<<10) {
					w.archive("a/b", v)
				}
				time.Sleep(30 * time.Second) // A merge would replace segments that were located before it.
				began := time.Now()
				read(t, w, client)
				if u := usageOf(t, client, "bytes_out"); u.GetTotal() < 10*rate || time.Since(began) < 7*time.Second || time.Since(began) > 20*time.Second {
					t.Errorf("usage %v after %v, want ten seconds' worth in about that time", u, time.Since(began))
				}
			})
		})
	}
}

// getRange reads a range of a segment and returns the status.
func (w *world) getRange(t *testing.T, path string, first uint64, length uint32) int {
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, w.url+path, nil)
	r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, first+uint64(length)-1))
	response, err := w.http2.Do(r)
	if err != nil || response.Body.Close() != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusPartialContent && response.Header.Get("Retry-After") == "" {
		t.Fatalf("status %d without Retry-After", response.StatusCode)
	}
	return response.StatusCode
}

func TestConnectionQuota(t *testing.T) {
	w := start(t, settings{}) // Connections in memory have no addresses.
	w.limit(t, api.Options{}, &sdk.Quota{Connections: new(uint64(1))})
	first, second := w.link(), w.link()
	first.open(1, 0)
	first.open(2, 0)
	second.ask(1, "a/b", 0)
	second.ended(1, varvev1.Reason_REASON_RESOURCE_EXHAUSTED)
	read := func() error {
		_, err := w.streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "a/b"})
		return err
	}
	refused(t, read(), varvev1.Reason_REASON_RESOURCE_EXHAUSTED)
	w.put("free/b", "x")
	if _, err := w.streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "a/b"}); err != nil {
		t.Errorf("trim: %v", err)
	}
	if _, err := w.streams.CheckTail(t.Context(), &varvev1.CheckTailRequest{Stream: "a/b"}); err != nil {
		t.Errorf("the lookup that precedes a trim: %v", err)
	}
	first.Post(1, link.End, nil)
	first.Post(2, link.End, nil)
	w.Eventually("another connection is served", func() bool { return read() == nil })
}

// limit runs the quotas of every broker, gives namespace "a" a quota, and returns a client.
func (c *cluster) limit(q *sdk.Quota) *sdk.Client {
	for _, f := range c.edges {
		runQuotas(c.t, f.api)
	}
	client := c.dial("a:1")
	if _, err := client.SetQuota(c.t.Context(), "a", q); err != nil {
		c.t.Fatal(err)
	}
	time.Sleep(time.Second)
	return client
}

func TestForwardedRequestsCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.ledBy(c.Nodes[1], "a/b")
		client := c.limit(&sdk.Quota{RequestsPerSecond: new(uint64(100))})
		data := one(t, "x").GetBatch()
		for _, n := range c.Nodes {
			streams := varvev1connect.NewStreamServiceClient(c.http(), "http://"+string(n.ID)+":1")
			_, appendErr := streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "a/b", Batch: data})
			_, readErr := streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_BeforeTail{BeforeTail: 1}})
			if err := errors.Join(appendErr, readErr); err != nil {
				t.Fatal(err)
			}
		}
		for resource, want := range map[string]int{"requests": 6, "bytes_in": 3 * len(data), "bytes_out": 3} {
			if got := usageOf(t, client, resource).GetTotal(); got != uint64(want) {
				t.Errorf("%s = %d, want %d", resource, got, want)
			}
		}
	})
}

func TestStoredBytesAreLimitedAcrossBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, func(_ int, o *servicetest.Options) { o.FileSize, o.Budget = 8<<20, 128<<20 })
		c.ledBy(c.Nodes[0], "a/one")
		c.ledBy(c.Nodes[1], "a/two")
		client := c.limit(&sdk.Quota{StoredBytes: new(uint64(100 << 10))})
		record := sdk.Record{Value: make([]byte, 60<<10)}
		first, err := client.Append(t.Context(), "a/one", []sdk.Record{record})
		if err != nil {
			t.Fatal(err)
		}
		p := client.Producer("a/two", sdk.ProducerOptions{})
		_, sessionErr := p.Append(t.Context(), record)
		_, callErr := client.Append(t.Context(), "a/one", []sdk.Record{record})
		for _, err := range []error{sessionErr, callErr} {
			if !errors.Is(err, sdk.ErrExhausted) || sdk.AppliedOf(err) != sdk.AppliedNo {
				t.Errorf("error = %v, want the quota, not applied", err)
			}
		}
		if _, err := client.Trim(t.Context(), sdk.Shard{Stream: "a/one"}, first.Next); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if _, err := p.Append(t.Context(), record); err != nil {
			t.Errorf("after a trim on another broker: %v", err)
		}
	})
}

func TestLookupsGoAheadOfOtherRequests(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.limit(t, api.Options{}, &sdk.Quota{RequestsPerSecond: new(uint64(5))})
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 30 {
			flood.Go(func() {
				_, _ = w.streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{}}})
			})
		}
		synctest.Wait()
		began := time.Now()
		for i := range 30 {
			if _, err := w.streams.CheckTail(t.Context(), &varvev1.CheckTailRequest{Stream: "a/b"}); err != nil {
				t.Fatalf("lookup %d: %v", i, err)
			}
		}
		if took := time.Since(began); took < 4*time.Second {
			t.Errorf("30 lookups took %v, want them to keep the rate", took)
		}
	})
}

func TestDeadLettersCountAsStoredBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.ledBy(c.Nodes[0], "a/b")
		b := c.Nodes[1].Broker
		row, err := b.Streams().Create(t.Context(), catalog.CreateStream{Name: meta.InternalStreamOf(meta.StreamName{Namespace: "a", Name: "b"}, "dead")})
		if err != nil {
			t.Fatal(err)
		}
		letter, stored := one(t, strings.Repeat("x", 2000)).GetBatch(), make(chan error, 1)
		for err = errors.New("not tried"); err != nil; time.Sleep(100 * time.Millisecond) {
			if other, ok := errors.AsType[*meta.NotLeader](err); ok && other.Leader != "" {
				b = c.Nodes[slices.IndexFunc(c.Nodes, func(n *servicetest.Node) bool { return n.ID == other.Leader })].Broker
			}
			if err = b.Append(t.Context(), row.Shard(0), broker.Append{Batch: slices.Clone(letter)}, func(_ broker.Result, err error) { stored <- err }); err == nil {
				err = <-stored
			}
			if err != nil && api.Classify(err).Class != api.ClassNotLeader {
				t.Fatal(err)
			}
		}
		c.limit(&sdk.Quota{StoredBytes: new(uint64(1000))})
		for _, n := range c.Nodes {
			status, err := varvev1connect.NewQuotaServiceClient(c.http(), "http://"+string(n.ID)+":1").GetQuota(t.Context(), &varvev1.GetQuotaRequest{Namespace: "a"})
			if err != nil || status.GetStoredBytes() < 2000 || status.GetStreams() != 1 {
				t.Errorf("broker %s: status %v, error %v, want one stream and the bytes of the letter", n.ID, status, err)
			}
		}
	})
}

func TestDeletingQueuesAndDeadLettersIsNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		c.ledBy(c.Nodes[0], "a/b")
		client := c.limit(&sdk.Quota{RequestsPerSecond: new(uint64(1))})
		queues := varvev1connect.NewQueueServiceClient(c.http(), "http://a:1")
		if _, err := queues.Receive(t.Context(), &varvev1.ReceiveRequest{Stream: "a/b", Group: "g"}); err != nil {
			t.Fatal(err)
		}
		_, discardErr := queues.DiscardDeadLetters(t.Context(), &varvev1.DiscardDeadLettersRequest{Stream: "a/b", Group: "g", All: true})
		_, deleteErr := queues.DeleteQueue(t.Context(), &varvev1.DeleteQueueRequest{Stream: "a/b", Group: "g"})
		if err, u := errors.Join(discardErr, deleteErr), usageOf(t, client, "requests"); err != nil || u.GetTotal() != 1 {
			t.Errorf("error %v, usage %v, want only the receive to count", err, u)
		}
	})
}
