package server_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/infra/testkit/middlebox"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// throughHTTP1 starts a proxy that has no HTTP/2 and no upgrades, and returns a dial function that leads to it.
func throughHTTP1(c *nodetest.Cluster) middlebox.Dial {
	const address = "127.0.3.1:80"
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Any().Address})
	proxy.Transport = &http.Transport{DialContext: c.Dial, DisableKeepAlives: true}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	c.Serve(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Upgrade")
		proxy.ServeHTTP(w, r)
	}))
	return func(ctx context.Context, network, _ string) (net.Conn, error) { return c.Dial(ctx, network, address) }
}

func TestTheSDKKeepsIdleConnectionsAndReplacesSilentOnes(t *testing.T) {
	for _, proxied := range []bool{false, true} {
		t.Run(fmt.Sprint("proxied=", proxied), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
				var box middlebox.Box
				dial := c.Dial
				if proxied {
					dial = throughHTTP1(c)
				}
				var retries, read, consumed, worked, watched, produced atomic.Int32
				client := c.SDK(sdk.Options{DialContext: box.Before(dial), Events: sdk.Events{Retry: func(error, time.Duration) { retries.Add(1) }}})
				var users sync.WaitGroup
				defer users.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				c.Create("app/log", 1)
				table, err := client.CreateTable(ctx, "app/table")
				c.Must(err)
				changes := table.Watch(ctx)
				users.Go(func() {
					for _, err := range client.Read(ctx, "app/log", sdk.FromStart(), sdk.Follow()) {
						if err == nil {
							read.Add(1)
						}
					}
				})
				users.Go(func() {
					for e := range changes {
						if len(e.Value) > 0 {
							watched.Add(1)
						}
					}
				})
				users.Go(func() {
					_ = client.Queue("app/log", "workers").Work(ctx, func(context.Context, *sdk.Job) error {
						worked.Add(1)
						return nil
					})
				})
				users.Go(func() {
					for record, err := range client.Group("app/log", "readers").Records(ctx) {
						if err == nil {
							consumed.Store(int32(record.Offset) + 1) // A member that joins again may repeat records.
						}
					}
				})
				producer := client.Producer("app/log")
				write := func(round int32) {
					users.Go(func() { _, _ = table.Put(ctx, "k", []byte("v")) })
					users.Go(func() {
						if _, err := producer.Append(ctx, sdk.Record{Value: []byte("v")}); err == nil {
							produced.Add(1)
						}
					})
					c.Advance(30 * time.Second)
					for name, got := range map[string]*atomic.Int32{"producer": &produced, "reader": &read, "group": &consumed, "watch": &watched} {
						if got.Load() != round {
							t.Fatalf("the %s has %d records, want %d", name, got.Load(), round)
						}
					}
					// The job may have been leased to the request on the silent connection.
					c.Within(35*time.Second, "the worker has the job", func() bool { return worked.Load() == round })
				}
				c.Advance(time.Second)
				retries.Store(0)
				c.Advance(3 * time.Minute)
				write(1)
				if got := retries.Load(); got != 0 {
					t.Errorf("%d retries on sound connections, want none", got)
				}
				box.Forget()
				write(2)
			})
		})
	}
}

func TestLargeRequestsPassASlowLinkToAProxy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, SocketBuffer: 16 << 10}, func(t *testing.T, c *nodetest.Cluster) {
		var box middlebox.Box
		box.Rate.Store(10 << 10)
		defer c.Advance(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		value := make([]byte, 900<<10)
		_, _ = rand.Read(value)
		c.Create("default/log", 1)
		_, err := c.SDK(sdk.Options{}).CreateTable(ctx, "default/table")
		c.Must(err)

		client := c.SDK(sdk.Options{DialContext: box.Before(throughHTTP1(c)), Events: sdk.Events{Retry: func(err error, _ time.Duration) {
			t.Errorf("the SDK gave an attempt up: %v", err)
			cancel()
		}}})
		defer func() { _ = client.Close() }()
		if _, err := client.Producer("log").Append(ctx, sdk.Record{Value: value}); err != nil {
			t.Errorf("append: %v", err)
		}
		table, err := client.Table(ctx, "table")
		c.Must(err)
		if _, err := table.Put(ctx, "k", value); err != nil {
			t.Errorf("put: %v", err)
		}
	})
}

func TestLargeMessagesPassASlowLink(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, SocketBuffer: 16 << 10}, func(t *testing.T, c *nodetest.Cluster) {
		var box middlebox.Box
		box.Rate.Store(10 << 10)
		dial := box.Before(c.Dial)
		defer c.Advance(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		value := make([]byte, 900<<10)
		_, _ = rand.Read(value)
		c.Create("default/log", 1)

		client := c.SDK(sdk.Options{DialContext: dial, Events: sdk.Events{Retry: func(err error, _ time.Duration) {
			t.Errorf("the SDK gave an attempt up: %v", err)
			cancel()
		}}})
		defer func() { _ = client.Close() }()
		_, err := client.Producer("log").Append(ctx, sdk.Record{Value: value})
		c.Must(err)
		var got []byte
		for record, err := range client.Read(ctx, "log", sdk.FromStart()) {
			c.Must(err)
			got = append(got, record.Value...)
		}
		if !bytes.Equal(got, value) {
			t.Errorf("the SDK read %d bytes, want the %d that it appended", len(got), len(value))
		}

		web := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		base := "http://" + c.Any().Address
		_, err = varvev1connect.NewStreamServiceClient(web, base).Append(ctx, &varvev1.AppendRequest{Stream: "default/log", Records: []*varvev1.Record{{Value: value}}})
		c.Must(err)
		send := func(method string, body []byte) []byte {
			request, err := http.NewRequestWithContext(ctx, method, base+"/v1/stream/default/bytes", bytes.NewReader(body))
			c.Must(err)
			response, err := web.Do(request)
			c.Must(err)
			defer func() { _ = response.Body.Close() }()
			answer, err := io.ReadAll(response.Body)
			c.Must(err)
			return answer
		}
		send(http.MethodPut, value)
		if got := send(http.MethodGet, nil); !bytes.Equal(got, value) {
			t.Errorf("GET returned %.100q, want the body of the PUT", got)
		}

		conn, err := dial(ctx, "tcp", c.Any().KafkaAddress)
		c.Must(err)
		defer func() { _ = conn.Close() }()
		kafka := &nodetest.KafkaConn{Conn: conn}
		fetched, err := kafka.Do(&kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 5000, MinBytes: 1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{{
			Topic: "log", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: 1, PartitionMaxBytes: 1 << 20}},
		}}})
		c.Must(err)
		batches := fetched.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
		if len(batches) < len(value) {
			t.Fatalf("Fetch returned %d bytes, want at least %d", len(batches), len(value))
		}
		_, err = kafka.Do(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 20000, Topics: []kmsg.ProduceRequestTopic{{
			Topic: "log", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batches}},
		}}})
		c.Must(err)
	})
}
