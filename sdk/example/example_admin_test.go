package example_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
)

// This example creates a namespace and a stream, and then changes, lists and deletes the stream.
func ExampleClient_CreateStream() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()

	if _, err := client.CreateNamespace(ctx, "shop", nil, ""); err != nil {
		log.Fatal(err)
	}
	orders, err := client.CreateStream(ctx, "shop/orders", sdk.CreateOptions{Shards: 4})
	if err != nil {
		log.Fatal(err)
	}

	// With an incarnation, a call cannot affect a later stream of the same name.
	settings := &sdk.StreamSettings{RetentionAge: durationpb.New(48 * time.Hour)}
	if _, err := client.UpdateStream(ctx, "shop/orders", settings, orders.GetIncarnation(), 0); err != nil {
		log.Fatal(err)
	}
	for stream, err := range client.Streams(ctx, "shop", "") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(stream.GetName(), stream.GetShards(), stream.GetEffective().GetRetentionAge().AsDuration())
	}
	if _, err := client.DeleteStream(ctx, "shop/orders", orders.GetIncarnation()); err != nil {
		log.Fatal(err)
	}
	// Output: shop/orders 4 48h0m0s
}

// Trim removes the records of one shard below an offset.
func ExampleClient_Trim() {
	ctx := context.Background()
	client, stop := connect()
	defer stop()
	appendTo(client, "logs/app", 0, "a", "b", "c")

	tail, err := client.Trim(ctx, sdk.Shard{Stream: "logs/app", Number: 0}, 2)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("first offset %d, next offset %d\n", tail.Start, tail.Next)
	// Output: first offset 2, next offset 3
}
