package example_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"slices"

	"github.com/varve-io/varve/sdk"
)

// Options say where a read starts and where it stops.
func ExampleClient_Read() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()
	appendTo(client, "logs/app", 0, "a", "b", "c", "d")

	for record, err := range client.Read(ctx, "logs/app", sdk.FromOffset(1), sdk.Limit(2)) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(record.Offset, string(record.Value))
	}
	// Output:
	// 1 b
	// 2 c
}

// A read that follows waits for new records until the loop or the context ends.
func ExampleFollow() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()
	appendTo(client, "jobs/build", 0, "queued", "started")

	for record, err := range client.Read(ctx, "jobs/build", sdk.FromLast(1), sdk.Follow()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(record.Value))
		if string(record.Value) == "finished" {
			break
		}
		appendTo(client, "jobs/build", 0, "finished") // This stands for another writer.
	}
	// Output:
	// started
	// finished
}

// An application that stores its own positions keeps one for each shard.
func ExampleFromPositions() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()
	createStream(client, "shop/orders", 3)

	saved := map[uint32]sdk.Position{} // Store this together with your results.
	resume := func(run int) {
		from := sdk.FromPositions(slices.Collect(maps.Values(saved))...)
		for record, err := range client.Read(ctx, "shop/orders", from) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Printf("run %d, shard %d: %s\n", run, record.Shard, record.Value)
			saved[record.Shard] = record.NextPosition()
		}
	}

	appendTo(client, "shop/orders", 0, "a")
	appendTo(client, "shop/orders", 1, "b")
	resume(1)
	appendTo(client, "shop/orders", 1, "c")
	appendTo(client, "shop/orders", 2, "d")
	resume(2)
	// Unordered output:
	// run 1, shard 0: a
	// run 1, shard 1: b
	// run 2, shard 1: c
	// run 2, shard 2: d
}

// A group keeps its position in every shard on the server, so any process can continue.
func ExampleClient_CommittedPositions() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()
	createStream(client, "shop/orders", 3)

	consume := func(run int) {
		positions, err := client.CommittedPositions(ctx, "shop/orders", "billing")
		if err != nil {
			log.Fatal(err)
		}
		for record, err := range client.Read(ctx, "shop/orders", sdk.FromPositions(positions...)) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Printf("run %d, shard %d: %s\n", run, record.Shard, record.Value)
			if _, err := client.CommitPosition(ctx, "shop/orders", "billing", record.NextPosition()); err != nil {
				log.Fatal(err)
			}
		}
	}

	appendTo(client, "shop/orders", 0, "a")
	appendTo(client, "shop/orders", 1, "b")
	consume(1)
	appendTo(client, "shop/orders", 1, "c")
	appendTo(client, "shop/orders", 2, "d")
	consume(2)
	// Unordered output:
	// run 1, shard 0: a
	// run 1, shard 1: b
	// run 2, shard 1: c
	// run 2, shard 2: d
}
