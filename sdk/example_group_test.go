package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"

	"github.com/varve-io/varve/sdk"
)

// Three workers share the jobs of a stream. In practice each is a process of its own.
func ExampleGroup() {
	ctx, cancel := context.WithCancel(context.Background())
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	if _, err := client.CreateStream(ctx, "jobs", sdk.CreateOptions{Shards: 3}); err != nil {
		log.Fatal(err)
	}
	producer := client.Producer("jobs", sdk.ProducerOptions{Partitioner: sdk.RoundRobin})
	for _, job := range []string{"a", "b", "c", "d", "e", "f"} {
		if _, err := producer.Append(ctx, sdk.Record{Value: []byte(job)}); err != nil {
			log.Fatal(err)
		}
	}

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
func ExampleGroup_Commit() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	records := []sdk.Record{{Value: []byte("first")}, {Value: []byte("second")}, {Value: []byte("third")}}
	if _, err := client.Append(ctx, "rental/orders", records); err != nil {
		log.Fatal(err)
	}

	var group *sdk.Group
	var pending []sdk.GroupRecord
	flush := func(ctx context.Context) {
		fmt.Println("records stored:", len(pending))
		if err := group.Commit(ctx, pending...); err != nil {
			log.Print(err) // The records are delivered again.
		}
		pending = nil
	}
	group = client.Group("rental/orders", "billing", sdk.GroupOptions{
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

	described, err := client.DescribeGroup(ctx, "rental/billing")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("lag:", described.GetShards()[0].GetLag())
	// Output:
	// assigned [rental/orders shard 0]
	// records stored: 2
	// records stored: 1
	// lag: 0
}

// A member processes two records, and then commits and leaves its group.
func ExampleGroup_Records() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	records := []sdk.Record{{Value: []byte("ada")}, {Value: []byte("bob")}}
	if _, err := client.Append(ctx, "signups", records); err != nil {
		log.Fatal(err)
	}

	running, stop := context.WithCancel(ctx)
	defer stop()
	for record, err := range client.Group("signups", "greeters").Records(running) {
		if errors.Is(err, context.Canceled) {
			break
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("welcome,", string(record.Value))
		if record.Offset == 1 {
			stop() // The loop ends after this record.
		}
	}
	// Output:
	// welcome, ada
	// welcome, bob
}

// A member commits a batch of records only after it has stored them.
func ExampleGroup_Commit_batch() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	records := []sdk.Record{{Value: []byte("tea")}, {Value: []byte("milk")}}
	if _, err := client.Append(ctx, "purchases", records); err != nil {
		log.Fatal(err)
	}

	var batch []sdk.GroupRecord
	group := client.Group("purchases", "archivers", sdk.GroupOptions{ManualCommit: true})
	for record, err := range group.Records(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		batch = append(batch, record)
		if len(batch) == 2 {
			fmt.Println("stored", len(batch), "records")
			if err := group.Commit(ctx, batch...); err != nil {
				log.Fatal(err)
			}
			break // A real member empties the batch and continues.
		}
	}
	// Output: stored 2 records
}
