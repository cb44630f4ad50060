package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/middlebox"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

const gatewayObject = 4 << 20

// gateway is a bucket with the default options whose store is behind a middlebox.
type gateway struct {
	middlebox.Box
	bucket   *Bucket
	latency  time.Duration
	status   int
	requests atomic.Int32
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.requests.Add(1)
	_, _ = io.Copy(io.Discard, r.Body)
	time.Sleep(g.latency)
	if r.Method != http.MethodGet {
		w.WriteHeader(g.status)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(gatewayObject))
	_, _ = w.Write(make([]byte, gatewayObject))
}

func (g *gateway) put(ctx context.Context, size int) error {
	_, err := g.bucket.Put(ctx, "k", bucket.Bytes(make([]byte, size)), bucket.PutOptions{})
	return err
}

func (g *gateway) load(ctx context.Context) error {
	_, _, err := g.bucket.Load(ctx, "k", 1<<30)
	return err
}

func behindGateway(t *testing.T, versions []int, test func(*testing.T, *gateway)) {
	for _, version := range versions {
		t.Run(fmt.Sprint("HTTP", version), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, err := Open(t.Context(), "s3://bucket/p?endpoint=http://127.0.0.1:1&path-style=true", Options{AccessKey: "a", SecretKey: "b"})
				if err != nil {
					t.Fatal(err)
				}
				g := &gateway{bucket: b, latency: time.Second, status: http.StatusOK}
				listener := middlebox.Listen()
				b.pool.DialContext = g.Before(listener.Dial)
				b.pool.TLSNextProto = nil
				b.pool.Protocols = new(http.Protocols)
				b.pool.Protocols.SetHTTP1(version == 1)
				b.pool.Protocols.SetUnencryptedHTTP2(version == 2)
				server := &http.Server{Handler: g, Protocols: b.pool.Protocols}
				go func() { _ = server.Serve(listener) }()
				defer time.Sleep(time.Hour)
				defer func() { _ = server.Close() }()
				test(t, g)
			})
		})
	}
}

func TestCallsResumeAfterAllConnectionsGoSilent(t *testing.T) {
	behindGateway(t, []int{1, 2}, func(t *testing.T, g *gateway) {
		for name, call := range map[string]func() error{
			"small put": func() error { return g.put(t.Context(), 10) },
			"large put": func() error { return g.put(t.Context(), 2*gatewayObject) },
			"load":      func() error { return g.load(t.Context()) },
		} {
			var filling sync.WaitGroup
			for range 20 {
				filling.Go(func() { _ = g.put(t.Context(), 10) })
			}
			filling.Wait()
			g.Forget()
			began := time.Now()
			if err := call(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("%s took %v, want at most 20s", name, took)
			}
		}
	})
}

// HTTP/2 writes under a mutex, and simulated time stands still while a goroutine waits for one.
func TestSlowTransfersAreNotRepeated(t *testing.T) {
	behindGateway(t, []int{1}, func(t *testing.T, g *gateway) {
		g.Rate.Store(10 << 10)
		ctx, cancel := stall.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if err := g.put(ctx, gatewayObject); err != nil {
			t.Error(err)
		}
		if err := g.load(ctx); err != nil {
			t.Error(err)
		}
		if got := g.requests.Load(); got != 2 {
			t.Errorf("the store got %d requests, want 2", got)
		}
	})
}

func TestAStoreMayTakeLongToStoreALargeObject(t *testing.T) {
	behindGateway(t, []int{1, 2}, func(t *testing.T, g *gateway) {
		g.latency = 70 * time.Second
		if err := g.put(t.Context(), gatewayObject); err != nil {
			t.Error(err)
		}
	})
}

func TestRefusedUploadsAreNoProgress(t *testing.T) {
	behindGateway(t, []int{1}, func(t *testing.T, g *gateway) {
		g.status = http.StatusServiceUnavailable
		ctx, cancel := stall.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := g.put(ctx, 2*largeTransfer); ctx.Err() == nil {
			t.Errorf("put = %v, and the caller's limit has not expired", err)
		}
	})
}
