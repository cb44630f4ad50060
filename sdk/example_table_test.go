package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/varve-io/varve/sdk"
)

// This example uses a table for a lock, a counter and a list.
func ExampleTable() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	table, err := client.CreateTable(ctx, "cron")
	if err != nil {
		log.Fatal(err)
	}
	version, err := table.Put(ctx, "lock", []byte("host-1"), sdk.IfAbsent(), sdk.TTL(time.Hour))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := table.Put(ctx, "lock", []byte("host-2"), sdk.IfAbsent()); errors.Is(err, sdk.ErrKeyExists) {
		fmt.Println("the lock is taken")
	}
	if _, err := table.Add(ctx, "runs", 1); err != nil {
		log.Fatal(err)
	}
	// The version makes sure that this does not release a lock that has expired and was taken again.
	if err := table.Delete(ctx, "lock", sdk.IfVersion(version)); err != nil {
		log.Fatal(err)
	}
	for entry, err := range table.List(ctx, "") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s = %s\n", entry.Key, entry.Value)
	}
	// Output:
	// the lock is taken
	// runs = 1
}

// This example keeps a copy of a table in a map. A real program would go on after the first
// WatchSynced, to receive the changes.
func ExampleTable_Watch() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	table, err := client.CreateTable(ctx, "config")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := table.Put(ctx, "color", []byte("green")); err != nil {
		log.Fatal(err)
	}
	config := map[string]string{}
	for event, err := range table.Watch(ctx, sdk.WatchOptions{Current: true}) {
		if err != nil {
			log.Fatal(err)
		}
		switch event.Kind {
		case sdk.WatchPut:
			config[event.Key] = string(event.Value)
		case sdk.WatchDelete:
			delete(config, event.Key)
		case sdk.WatchReset:
			clear(config)
		case sdk.WatchSynced:
			fmt.Println("color:", config["color"])
			return
		}
	}
	// Output: color: green
}

// This example stores a value that expires, reads it, and adds to a counter.
func ExampleTable_Put() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	table, err := client.CreateTable(ctx, "presence") // Client.Table opens one that exists.
	if err != nil {
		log.Fatal(err)
	}

	if _, err := table.Put(ctx, "ada", []byte("online"), sdk.TTL(30*time.Minute)); err != nil {
		log.Fatal(err)
	}
	entry, err := table.Get(ctx, "ada") // The error is sdk.ErrKeyNotFound if the key is absent.
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ada is", string(entry.Value))
	logins, err := table.Add(ctx, "logins", 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("logins:", logins)
	// Output:
	// ada is online
	// logins: 1
}

// Two hosts try to take one lock. The first gets it, and releases it again.
func ExampleIfAbsent() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	table, err := client.CreateTable(ctx, "locks")
	if err != nil {
		log.Fatal(err)
	}

	version, err := table.Put(ctx, "lock", []byte("host-1"), sdk.IfAbsent(), sdk.TTL(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	_, err = table.Put(ctx, "lock", []byte("host-2"), sdk.IfAbsent(), sdk.TTL(time.Minute))
	if errors.Is(err, sdk.ErrKeyExists) {
		fmt.Println("the lock is taken")
	} else if err != nil {
		log.Fatal(err)
	}
	if err := table.Delete(ctx, "lock", sdk.IfVersion(version)); err != nil {
		log.Fatal(err)
	}
	// Output: the lock is taken
}
