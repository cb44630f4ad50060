package server_test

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

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// These tests run in bubbles, so their times are those that the server decides on.

// limit gives the namespace "a" a quota, and returns a client.
func limit(c *nodetest.Cluster, q *sdk.Quota) *sdk.Client {
	c.T.Helper()
	client := c.Any().SDK()
	if _, err := client.SetQuota(c.T.Context(), "a", q); err != nil {
		c.T.Fatal(err)
	}
	c.Settle()
	return client
}

// limitNew is limit that first creates the streams a/b and free/b.
func limitNew(c *nodetest.Cluster, q *sdk.Quota) *sdk.Client {
	c.T.Helper()
	c.Create("free/b", 1)
	c.Create("a/b", 1)
	return limit(c, q)
}

// appendOnce appends a record, and fails the test if the first attempt is refused.
func appendOnce(c *nodetest.Cluster, stream string) {
	c.T.Helper()
	request := &varvev1.AppendRequest{Stream: stream, Records: []*varvev1.Record{{Value: []byte("x")}}}
	if _, err := c.Any().Client.Streams.Append(c.Context(), request); err != nil {
		c.T.Fatalf("appending to %s: %v", stream, err)
	}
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
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				client := limitNew(c, &sdk.Quota{BytesInPerSecond: new(uint64(rate))})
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
				if got := c.Read(c.Shard("a/b", 0), 0); !slices.Equal(got, values) {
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
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		client := limitNew(c, &sdk.Quota{RequestsPerSecond: new(uint64(5))})
		results := make(chan error, 30)
		for range cap(results) {
			go func() {
				_, err := c.Any().Client.Streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{}}})
				results <- err
			}()
		}
		synctest.Wait()
		appendOnce(c, "free/b")
		if _, err := c.Any().Client.Streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "a/b"}); err != nil {
			t.Errorf("trim: %v", err)
		}
		stored := 0
		for range cap(results) {
			if err := <-results; err == nil {
				stored++
			} else if d := nodetest.Refused(t, err, varvev1.Reason_REASON_THROTTLED); !d.GetRetryable() || d.GetThrottled().GetRetryAfter().AsDuration() <= 0 {
				t.Errorf("detail = %v, want a time to retry after", d)
			}
		}
		all := &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
		page, err := c.Any().Client.Streams.Read(t.Context(), all)
		if err != nil {
			t.Fatal(err)
		}
		if got, u := len(page.GetRecords()), usageOf(t, client, "requests"); stored != 10 || got != stored || u.GetDelayed() < 5 || u.GetRefused() != 20 {
			t.Errorf("%d appends succeeded, %d are stored, usage %v: want 5 at once, 5 slowed and 20 refused", stored, got, u)
		}
		if _, err := c.Any().Client.Catalog.DeleteStream(t.Context(), &varvev1.DeleteStreamRequest{Stream: "a/b"}); err != nil || usageOf(t, client, "requests").GetTotal() != 11 {
			t.Errorf("delete: error %v, usage %v, want it to be free", err, usageOf(t, client, "requests"))
		}
	})
}

func TestCreationRateCoversImplicitCreations(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		client := limitNew(c, &sdk.Quota{CreationsPerSecond: new(uint64(1))})
		if _, err := client.UpdateNamespace(t.Context(), "a", &sdk.NamespaceSettings{CreateOnAppend: new(true)}, 0); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for i := range 3 {
			c.Create(fmt.Sprint("a/explicit", i), 1)
			appendOnce(c, fmt.Sprint("a/implicit", i))
			appendOnce(c, "a/b")
			_, _ = c.Any().Client.Streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "a/missing"})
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
	for name, read := range map[string]func(*testing.T, *nodetest.Cluster, *sdk.Client){
		"single reads": func(t *testing.T, c *nodetest.Cluster, _ *sdk.Client) {
			r := &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
			for {
				page, err := c.Any().Client.Streams.Read(t.Context(), r)
				if err != nil {
					t.Fatal(err)
				}
				if len(page.GetRecords()) == 0 {
					return
				}
				r.Start = &varvev1.ReadRequest_Offset{Offset: page.GetNextOffset()}
			}
		},
		"the SDK": func(t *testing.T, _ *nodetest.Cluster, client *sdk.Client) {
			next := uint64(0)
			for r, err := range client.Read(t.Context(), "a/b", sdk.FromStart()) {
				if next++; err != nil || r.Offset != next-1 {
					t.Fatalf("record %d: offset %d, error %v", next-1, r.Offset, err)
				}
			}
		},
		"segments": func(t *testing.T, c *nodetest.Cluster, _ *sdk.Client) {
			found, err := c.Any().Client.Streams.LocateSegments(t.Context(), &varvev1.LocateSegmentsRequest{Stream: "a/b"})
			if err != nil || len(found.GetSpans()) == 0 {
				t.Fatalf("found %v (%v), want spans", found, err)
			}
			for _, span := range found.GetSpans() {
				if !strings.HasPrefix(span.GetUrl(), "/") {
					t.Fatalf("URL %s bypasses the broker", span.GetUrl())
				}
				at := span.GetFirstByte()
				for _, block := range span.GetBlocks() {
					for getRange(t, c, span.GetUrl(), at, block.GetLength()) == http.StatusTooManyRequests {
						time.Sleep(time.Second)
					}
					at += uint64(block.GetLength())
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			// Only segments can be downloaded, so these small records must not go into shared objects.
			options := nodetest.Options{Flags: []string{"--shared-below=0"}, Tune: nodetest.SignedBy(signer{})}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				client := limitNew(c, &sdk.Quota{BytesOutPerSecond: new(uint64(rate))})
				for _, v := range paddedNumbers(20, 50<<10) {
					c.Archive(c.Shard("a/b", 0), v)
				}
				c.Settle()
				c.PauseJob(job.Archive) // A merge would replace segments that were located before it.
				began := time.Now()
				read(t, c, client)
				if u := usageOf(t, client, "bytes_out"); u.GetTotal() < 10*rate || time.Since(began) < 7*time.Second || time.Since(began) > 20*time.Second {
					t.Errorf("usage %v after %v, want ten seconds' worth in about that time", u, time.Since(began))
				}
			})
		})
	}
}

// getRange reads a range of a segment and returns the status.
func getRange(t *testing.T, c *nodetest.Cluster, path string, first uint64, length uint32) int {
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.Any().Client.URL+path, nil)
	r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, first+uint64(length)-1))
	response, err := c.Any().Client.HTTP2.Do(r)
	if err != nil || response.Body.Close() != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusPartialContent && response.Header.Get("Retry-After") == "" {
		t.Fatalf("status %d without Retry-After", response.StatusCode)
	}
	return response.StatusCode
}

func TestForwardedRequestsCountOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[1], "a/b")
		client := limit(c, &sdk.Quota{RequestsPerSecond: new(uint64(100))})
		data := nodetest.Encode(t, batch.None, batch.Record{Value: []byte("x")})
		for _, n := range c.Nodes {
			streams := n.Client.Streams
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[0], "a/one")
		c.LedBy(c.Nodes[1], "a/two")
		record := sdk.Record{Value: make([]byte, 60<<10)}
		first, err := c.Any().SDK().Append(t.Context(), "a/one", []sdk.Record{record})
		if err != nil {
			t.Fatal(err)
		}
		// A broker that had measured before that append would admit one more record.
		client := limit(c, &sdk.Quota{StoredBytes: new(uint64(100 << 10))})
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
		c.Advance(2 * time.Second)
		if _, err := p.Append(t.Context(), record); err != nil {
			t.Errorf("after a trim on another broker: %v", err)
		}
	})
}

func TestOnlyDeletesOfExistingKeysPassTheQuotaOfStoredBytes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		table, err := limitNew(c, &sdk.Quota{StoredBytes: new(uint64(100 << 10))}).CreateTable(t.Context(), "a/t")
		c.Must(err)
		key := func(i int) string { return fmt.Sprintf("%4000d", i) }
		_, err = table.Put(t.Context(), key(0), []byte("value"))
		c.Must(err)
		deletes := 0
		for err == nil && deletes < 30 {
			deletes++
			err = table.Delete(t.Context(), key(deletes))
		}
		if deletes < 20 || !errors.Is(err, sdk.ErrExhausted) || sdk.AppliedOf(err) != sdk.AppliedNo {
			t.Fatalf("delete %d of an absent key = %v, want the quota at about the 25th, not applied", deletes, err)
		}
		c.Must(table.Delete(t.Context(), key(0)))
	})
}

func TestLookupsGoAheadOfOtherRequests(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		limitNew(c, &sdk.Quota{RequestsPerSecond: new(uint64(5))})
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 30 {
			flood.Go(func() {
				_, _ = c.Any().Client.Streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "a/b", Records: []*varvev1.Record{{}}})
			})
		}
		synctest.Wait()
		began := time.Now()
		for i := range 30 {
			if _, err := c.Any().Client.Streams.CheckTail(t.Context(), &varvev1.CheckTailRequest{Stream: "a/b"}); err != nil {
				t.Fatalf("lookup %d: %v", i, err)
			}
		}
		if took := time.Since(began); took < 4*time.Second {
			t.Errorf("30 lookups took %v, want them to keep the rate", took)
		}
	})
}

func TestDeadLettersCountAsStoredBytes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Nodes[0], "a/b")
		queue := c.SDK(sdk.Options{}).Queue("a/b", "g")
		last := c.Append(id, strings.Repeat("x", 2000))
		reject := func(context.Context, *sdk.Job) error { return sdk.Reject(errors.New("bad")) }
		if err := queue.Work(t.Context(), reject, sdk.WorkOptions{Limit: 2}); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		trim := &varvev1.TrimRequest{Stream: "a/b", Before: last.GetNextOffset()} // Only the letters remain.
		if _, err := c.Any().Client.Streams.Trim(t.Context(), trim); err != nil {
			t.Fatal(err)
		}
		limit(c, &sdk.Quota{StoredBytes: new(uint64(1000))})
		for _, n := range c.Nodes {
			status, err := n.Client.Quotas.GetQuota(t.Context(), &varvev1.GetQuotaRequest{Namespace: "a"})
			if err != nil || status.GetStoredBytes() < 2000 || status.GetStreams() != 1 {
				t.Errorf("broker %s: status %v, error %v, want one stream and the bytes of the letter", n.ID, status, err)
			}
		}
	})
}

func TestDeletingQueuesAndDeadLettersIsNotCharged(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[0], "a/b")
		client := limit(c, &sdk.Quota{RequestsPerSecond: new(uint64(1))})
		queues := c.Nodes[0].Client.Queues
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
