package kafka_test

import (
	"context"
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
)

// wantServed fails the test unless the connection answers a request.
func (c *client) wantServed() {
	c.t.Helper()
	if r := do[*kmsg.MetadataResponse](c, metadataOf()); len(r.Brokers) == 0 {
		c.t.Fatal("Metadata names no broker")
	}
}

// writeRaw writes bytes that the server may stop reading at any point.
func (c *client) writeRaw(b []byte) { _, _ = c.conn.Write(b) }

func encodeRequest(r kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, r, 1) }

// closedFor returns how many connections the first broker has closed for a reason.
func (w *world) closedFor(reason string) (n int) {
	w.t.Helper()
	synctest.Wait()
	families, err := w.Nodes[0].Registry.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "varve_kafka_connections_closed_total" && m.GetLabel()[0].GetValue() == reason {
				n = int(m.GetCounter().GetValue())
			}
		}
	}
	return n
}

func (w *world) wantNoMemoryHeld() {
	w.t.Helper()
	synctest.Wait()
	if n := w.Nodes[0].Kafka.Memory(); n != 0 {
		w.t.Errorf("requests hold %d bytes, want 0", n)
	}
}

func TestANewerApiVersionsGetsOurRangeInVersion0(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		c.send(&kmsg.ApiVersionsRequest{Version: 99})
		c.pending[0].request = &kmsg.ApiVersionsRequest{Version: 0}
		r := receive[*kmsg.ApiVersionsResponse](c)
		if k := r.ApiKeys; r.ErrorCode != kafka.CodeUnsupportedVersion || len(k) != 1 || k[0].ApiKey != 18 || k[0].MaxVersion != 4 {
			t.Fatalf("response = %+v, want code 35 and versions 0 to 4 of ApiVersions", r)
		}
		if r := do[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 4}); r.ErrorCode != 0 {
			t.Fatalf("code of the second request = %d, want 0", r.ErrorCode)
		}
		c.login(w.root.Principal.Token())
		c.wantServed()
	})
}

// Older librdkafka does not compress or log in unless these two ranges include version 0.
func TestProduceAndSaslHandshakeAreAdvertisedFromVersion0(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		from := map[kmsg.Key]int16{}
		for _, k := range do[*kmsg.ApiVersionsResponse](w.dial(w.Nodes[0]), &kmsg.ApiVersionsRequest{Version: 3}).ApiKeys {
			from[kmsg.Key(k.ApiKey)] = k.MinVersion
		}
		for _, key := range []kmsg.Key{kmsg.Produce, kmsg.SASLHandshake} {
			if version, ok := from[key]; !ok || version != 0 {
				t.Errorf("%s is advertised from %d (listed: %t), want 0", key.Name(), version, ok)
			}
		}
	})
}

// gatedProduce answers a Produce request when the gate with the index of its timeout is closed.
func gatedProduce(gates []chan struct{}, submitted chan<- int32) settings {
	return settings{server: func(s *kafka.Server) {
		s.ReplaceProduce(func(r *kmsg.ProduceRequest) func() kmsg.Response {
			submitted <- r.TimeoutMillis
			return func() kmsg.Response {
				<-gates[r.TimeoutMillis]
				return r.ResponseKind()
			}
		})
	}}
}

func TestAResponseWaitsForTheEarlierOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gates, submitted := []chan struct{}{make(chan struct{}), make(chan struct{})}, make(chan int32, 2)
		w := startWorld(t, gatedProduce(gates, submitted))
		c := w.dial(w.Nodes[0])
		c.send(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 0})
		c.send(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 1})
		c.send(metadataOf())
		close(gates[1])
		if c.answered() || len(submitted) != 2 {
			t.Errorf("%d responses and %d submitted requests while the first waits, want 0 and 2", len(c.frames), len(submitted))
		}
		close(gates[0])
		receive[*kmsg.ProduceResponse](c)
		receive[*kmsg.ProduceResponse](c)
		receive[*kmsg.MetadataResponse](c)
		w.wantNoMemoryHeld()
	})
}

func TestADrainAnswersTheRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gates, submitted := []chan struct{}{make(chan struct{})}, make(chan int32, 1)
		w := startWorld(t, gatedProduce(gates, submitted))
		busy, idle := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		busy.send(&kmsg.ProduceRequest{Version: 9, Acks: -1})
		<-submitted
		w.Nodes[0].API.Drain()
		idle.wantClosed()
		close(gates[0])
		receive[*kmsg.ProduceResponse](busy)
		busy.wantClosed()
	})
}

func TestABadRequestClosesOnlyItsConnection(t *testing.T) {
	sized := func(body []byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	}
	whole := encodeRequest(metadataOf("orders"))
	// Metadata 12 with 300,000 topics of one byte each.
	crowded := append(binary.AppendUvarint([]byte{0, 3, 0, 12, 0, 0, 0, 1, 0, 0, 0}, 300_001), make([]byte, 300_000)...)
	bubble(t, settings{}, func(t *testing.T, w *world) {
		other := w.dial(w.Nodes[0])
		for _, tc := range []struct {
			name, reason string
			bytes        []byte
		}{
			{"an empty frame", "malformed", sized(nil)},
			{"a truncated body", "malformed", sized(whole[4 : len(whole)-6])},
			{"a negative size", "too_large", []byte{0xff, 0xff, 0xff, 0xff}},
			{"HTTP", "too_large", []byte("POST / HTTP/1.1\r\n\r\n")},
			{"too many elements", "too_large", sized(crowded)},
			{"an unknown API", "unsupported", sized([]byte{0x7f, 0, 0, 0, 0, 0, 0, 1, 0, 0})},
			{"a call between brokers", "unsupported", encodeRequest(&kmsg.WriteTxnMarkersRequest{})},
			{"a newer version", "unsupported", encodeRequest(&kmsg.MetadataRequest{Version: 14})},
			{"a request that stops", "slow", whole[:10]},
		} {
			other.wantServed()
			before, c := w.closedFor(tc.reason), w.dial(w.Nodes[0])
			c.wantServed()
			c.writeRaw(tc.bytes)
			c.wantClosed()
			if got := w.closedFor(tc.reason) - before; got != 1 {
				t.Errorf("%s: %d connections were closed as %s, want 1", tc.name, got, tc.reason)
			}
		}
		other.wantServed()
		w.wantNoMemoryHeld()
	})
}

func TestAnAnnouncedSizeTakesLittleMemory(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.dial(w.Nodes[0]).writeRaw(binary.BigEndian.AppendUint32(nil, 100<<20))
		synctest.Wait()
		if n := w.Nodes[0].Kafka.Memory(); n == 0 || n > 32<<10 {
			t.Errorf("a request of which only the size has arrived holds %d bytes, want at most 32 KiB", n)
		}
	})
}

func TestStalledRequestsGiveWayWhenMemoryIsFull(t *testing.T) {
	bubble(t, settings{kafka: func(o *kafka.Options) { o.MemoryLimit = 1 << 20 }}, func(t *testing.T, w *world) {
		large := metadataOf()
		large.UnknownTags.Set(99, make([]byte, 400<<10))
		frame := encodeRequest(large)
		oldest, second := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		for _, c := range []*client{oldest, second} {
			c.writeRaw(frame[:len(frame)-1])
			synctest.Wait()
		}
		do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), large)
		if got := w.closedFor("slow"); got != 1 {
			t.Errorf("%d slow connections were closed, want 1", got)
		}
		oldest.wantClosed()
		second.close()
		w.wantNoMemoryHeld()
	})
}

type panickingAuthorizer struct{}

func (panickingAuthorizer) Authorize(_ context.Context, _ access.Principal, a access.Action) error {
	if a.Stream == "defect" {
		panic("injected")
	}
	return nil
}

func TestAPanicClosesOnlyItsConnection(t *testing.T) {
	bubble(t, settings{
		api: func(o *node.APIOptions) { o.Authorizer = panickingAuthorizer{} },
		server: func(s *kafka.Server) {
			s.ReplaceProduce(func(r *kmsg.ProduceRequest) func() kmsg.Response {
				if r.Acks == 1 {
					panic("injected")
				}
				return func() kmsg.Response { panic("injected") }
			})
		},
	}, func(t *testing.T, w *world) {
		other := w.dial(w.Nodes[0])
		for i, r := range []kmsg.Request{metadataOf("defect"), &kmsg.ProduceRequest{Version: 9, Acks: 1}, &kmsg.ProduceRequest{Version: 9, Acks: -1}} {
			c := w.dial(w.Nodes[0])
			c.send(r)
			c.wantClosed()
			other.wantServed()
			if got := w.closedFor("panic"); got != i+1 {
				t.Errorf("%d connections were closed after a panic, want %d", got, i+1)
			}
		}
		w.wantNoMemoryHeld()
	})
}

// panickingKV panics when a key of the stream "defect" is read, once it is armed.
type panickingKV struct {
	node.CatalogStore
	armed *atomic.Bool
}

func (kv panickingKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if kv.armed.Load() && strings.Contains(key, "defect") {
		panic("injected")
	}
	return kv.CatalogStore.Get(ctx, key)
}

func TestAPanicInAWorkerClosesOnlyItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		w := startWorld(t, settings{kv: func(kv node.CatalogStore) node.CatalogStore { return panickingKV{kv, &armed} }})
		other := w.groupClient("g", "")
		armed.Store(true)
		for i, r := range []kmsg.Request{fetchWaiting(fetchOf("defect", 0)), other.positionRequest("defect", 0)} {
			c := w.dial(w.Nodes[0])
			c.send(r)
			c.wantClosed()
			other.wantServed()
			if got := w.closedFor("panic"); got != i+1 {
				t.Errorf("%d connections were closed after a panic, want %d", got, i+1)
			}
		}
		w.wantNoMemoryHeld()
	})
}

func TestAtTheConnectionLimitTheLongestIdleGivesWay(t *testing.T) {
	bubble(t, settings{kafka: func(o *kafka.Options) { o.MaxConnections = func() int { return 2 } }}, func(t *testing.T, w *world) {
		first, second := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		first.wantServed()
		second.wantServed()
		w.dial(w.Nodes[0]).wantClosed()
		time.Sleep(time.Second)
		first.wantServed()
		w.dial(w.Nodes[0]).wantServed()
		second.wantClosed()
		first.wantServed()
	})
}

func TestAClientOverItsRateGetsAThrottleTime(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		set := adminapi.SetQuotaRequest{Namespace: "default"}
		set.Limits[quota.Requests] = new(uint64(1))
		if _, err := w.Nodes[0].API.Quotas.Set(t.Context(), w.root, set); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		clients := make([]*client, 10)
		for i := range clients {
			clients[i] = w.dial(w.Nodes[0])
			clients[i].send(metadataOf("orders"))
		}
		refused := 0
		for _, c := range clients {
			r := receive[*kmsg.MetadataResponse](c)
			if code := r.Topics[0].ErrorCode; code == kafka.CodeLeaderNotAvailable && r.ThrottleMillis > 0 {
				refused++
			} else if code != 0 {
				t.Errorf("code %d with throttle time %d, want success or a retriable code with a throttle time", code, r.ThrottleMillis)
			}
		}
		if refused == 0 || refused == len(clients) {
			t.Errorf("%d of %d requests were refused, want some", refused, len(clients))
		}
	})
}

func TestAWaitingFetchEndsWhenItsClientGoes(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		c, request := w.dial(w.Nodes[0]), fetchOf("orders", 0)
		request.MinBytes, request.MaxWaitMillis = 1, 20_000
		c.send(request)
		w.Settle()
		if c.answered() {
			t.Fatal("the fetch did not wait")
		}
		c.close()
		w.wantNoMemoryHeld()
	})
}
