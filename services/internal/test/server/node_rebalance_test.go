package server_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestFourthBrokerTakesItsShareUnderLoad(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, addBrokerUnderLoad)
}

func addBrokerUnderLoad(t *testing.T, c *nodetest.Cluster) {
	const shards = 16
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	client := c.SDK(sdk.Options{})
	c.Create("default/load", shards)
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

	added := c.NewNode()
	added.Start()
	fourth, err := sdk.Dial(added.Address, sdk.Options{DialContext: c.Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = fourth.Close() }()
	sawProgress := false
	for held, led := uint64(0), uint64(0); held != 12 || led != 4; time.Sleep(100 * time.Millisecond) {
		send()
		health, err := fourth.ClusterHealth(ctx)
		if err != nil {
			t.Fatalf("the fourth broker holds %d replicas and leads %d shards, want 12 and 4: %v", held, led, err)
		}
		sawProgress = sawProgress || health.GetRebalancing().GetReplicas() > 0
		if brokers, err := fourth.Brokers(ctx, string(added.ID)); err == nil && len(brokers) == 1 {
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

	if err := c.Nodes[1].Stop(); err != nil { // Some shards now have a quorum only with the new replica.
		t.Fatal(err)
	}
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
