package example_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"sync"

	"github.com/varve-io/varve/sdk"
)

// Three workers share the jobs of a stream. In practice each is a process of its own.
func Example_consumerGroup() {
	client, stop := connect()
	defer stop()
	createStream(client, "jobs", 3)
	appendTo(client, "jobs", 0, "a", "b")
	appendTo(client, "jobs", 1, "c", "d")
	appendTo(client, "jobs", 2, "e", "f")

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan string, 6)
	handle := func(job []byte) { done <- string(job) }
	work := func() error {
		group := client.Group("jobs", "workers")
		for record, err := range group.Records(ctx) {
			if err != nil {
				return err
			}
			handle(record.Value)
		}
		return nil
	}
	var workers sync.WaitGroup
	for range 3 {
		workers.Go(func() {
			if err := work(); !errors.Is(err, context.Canceled) {
				log.Fatal(err)
			}
		})
	}
	var jobs []string
	for range 6 {
		jobs = append(jobs, <-done)
	}
	cancel() // Each worker commits and leaves the group.
	workers.Wait()
	slices.Sort(jobs)
	fmt.Println(jobs)
	// Output: [a b c d e f]
}

// A member collects records, and commits them after it has stored them. It also does that when it
// gives up a shard, so that the next owner does not get the same records.
func Example_consumerGroupManualCommits() {
	client, stop := connect()
	defer stop()
	createStream(client, "shop/orders", 1)
	appendTo(client, "shop/orders", 0, "first", "second", "third")
	ctx := context.Background()

	var group *sdk.Group
	var pending []sdk.GroupRecord
	flush := func(ctx context.Context) {
		fmt.Println("records stored:", len(pending))
		if err := group.Commit(ctx, pending...); err != nil {
			log.Print(err) // The records are delivered again.
		}
		pending = nil
	}
	group = client.Group("shop/orders", "billing", sdk.GroupOptions{
		ManualCommit: true,
		OnAssigned:   func(_ context.Context, shards []sdk.Shard) { fmt.Println("assigned", shards) },
		OnRevoked:    func(ctx context.Context, _ []sdk.Shard) { flush(ctx) },
		OnLost:       func(context.Context, []sdk.Shard) { pending = nil },
	})
	for record, err := range group.Records(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if pending = append(pending, record); len(pending) == 2 {
			flush(ctx)
		}
		if string(record.Value) == "third" {
			break
		}
	}

	described, err := client.DescribeGroup(ctx, "shop/billing")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("lag:", described.GetShards()[0].GetLag())
	// Output:
	// assigned [shop/orders shard 0]
	// records stored: 2
	// records stored: 1
	// lag: 0
}
