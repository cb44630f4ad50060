package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/run"
)

// growingCluster runs servers in this process. The first one has the catalog.
type growingCluster struct {
	t                *testing.T
	objects, catalog string
	addresses        []string
	stops            []func()
}

func newGrowingCluster(t *testing.T) *growingCluster {
	c := &growingCluster{t: t, objects: "dir://" + t.TempDir()}
	c.catalog = c.freeURL()
	return c
}

func (c *growingCluster) freeURL() string {
	address, err := loopback.Hold()
	if err != nil {
		c.t.Fatal(err)
	}
	return "http://" + address
}

// add starts one more broker, which runs until its entry in stops is called or the test ends.
func (c *growingCluster) add(change func(*run.Config)) {
	c.t.Helper()
	cfg := config(c.t)
	cfg.Broker, cfg.Objects, cfg.AutoCreate = fmt.Sprint("b", len(c.addresses)+1), c.objects, true
	if len(c.addresses) == 0 {
		cfg.Catalog.Listen, cfg.Catalog.Members = c.catalog, map[string]string{"b1": c.freeURL()}
	} else {
		cfg.Catalog.Endpoints = []string{c.catalog}
	}
	if change != nil {
		change(cfg)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	ready, ended := make(chan string, 1), make(chan error, 1)
	go func() {
		ended <- Serve(ctx, Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)}, func(address string) { ready <- address })
	}()
	select {
	case err := <-ended:
		cancel(nil)
		c.t.Fatalf("starting %s: %v", cfg.Broker, err)
	case address := <-ready:
		c.addresses = append(c.addresses, address)
	}
	stop := sync.OnceFunc(func() {
		cancel(&run.SignalError{Signal: os.Interrupt})
		if err := <-ended; err != nil {
			c.t.Errorf("stopping %s: %v", cfg.Broker, err)
		}
	})
	c.stops = append(c.stops, stop)
	c.t.Cleanup(stop)
}

func (c *growingCluster) dial(broker int) *sdk.Client {
	client, err := sdk.Dial(c.addresses[broker])
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestFourthBrokerTakesItsShareUnderLoad(t *testing.T) {
	const shards = 16
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c := newGrowingCluster(t)
	for range 3 {
		c.add(nil)
	}
	client := c.dial(0)
	if _, err := client.CreateStream(ctx, "default/load", sdk.CreateOptions{Shards: shards}); err != nil {
		t.Fatal(err)
	}
	producer := client.Producer("default/load")
	var mu sync.Mutex
	acknowledged := map[sdk.Position]string{}
	sent := 0
	send := func() {
		for range shards {
			value := strconv.Itoa(sent)
			sent++
			err := producer.AppendAsync(ctx, sdk.Record{Key: []byte(value), Value: []byte(value)}, func(at sdk.Position, err error) {
				if err != nil {
					t.Errorf("appending record %s: %v", value, err)
				}
				mu.Lock()
				defer mu.Unlock()
				acknowledged[sdk.Position{Shard: at.Shard, Offset: at.Offset}] = value
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 20 {
		send()
	}
	if err := producer.Flush(ctx); err != nil {
		t.Fatal(err)
	}

	c.add(nil)
	fourth, sawProgress := c.dial(3), false
	for held, led := uint64(0), uint64(0); held != 12 || led != 4; time.Sleep(100 * time.Millisecond) {
		send()
		health, err := fourth.ClusterHealth(ctx)
		if err != nil {
			t.Fatalf("the fourth broker holds %d replicas and leads %d shards, want 12 and 4: %v", held, led, err)
		}
		sawProgress = sawProgress || health.GetRebalancing().GetReplicas() > 0
		if brokers, err := fourth.Brokers(ctx, "b4"); err == nil && len(brokers) == 1 {
			held, led = uint64(brokers[0].GetHolds()), uint64(brokers[0].GetLeads())
		}
	}
	if !sawProgress {
		t.Error("a broker that is not the controller never reported the pending moves")
	}
	send()
	if err := producer.Close(ctx); err != nil {
		t.Fatal(err)
	}

	c.stops[1]() // Some shards now have a quorum only with the new replica.
	read := 0
	for shard := range uint32(shards) {
		for r, err := range fourth.Read(ctx, "default/load", sdk.InShard(shard), sdk.FromOffset(0)) {
			if want := acknowledged[sdk.Position{Shard: shard, Offset: r.Offset}]; err != nil || string(r.Value) != want {
				t.Fatalf("shard %d offset %d = %q, %v; want %q", shard, r.Offset, r.Value, err, want)
			}
			read++
		}
	}
	if read != sent {
		t.Errorf("read %d records, want %d", read, sent)
	}
}
