package example_test

import (
	"context"
	"log"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
)

// startServer runs an empty server that creates streams on append, as "varve dev" does.
func startServer() (address string, stop func()) {
	address, stopServer, err := servicetest.Serve()
	if err != nil {
		log.Fatal(err)
	}
	return address, func() {
		if err := stopServer(); err != nil {
			log.Fatal(err)
		}
	}
}

// connect starts a server and returns a client for it, and a function that stops both.
func connect() (*sdk.Client, func()) {
	address, stop := startServer()
	client, err := sdk.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	return client, func() {
		if err := client.Close(); err != nil {
			log.Fatal(err)
		}
		stop()
	}
}

// createStream creates a stream with a number of shards.
func createStream(client *sdk.Client, stream string, shards uint32) {
	_, err := client.CreateStream(context.Background(), stream, sdk.CreateOptions{Shards: shards})
	if err != nil {
		log.Fatal(err)
	}
}

// appendTo appends one record for each value to a shard.
func appendTo(client *sdk.Client, stream string, shard uint32, values ...string) {
	var records []sdk.Record
	for _, value := range values {
		records = append(records, sdk.Record{Value: []byte(value)})
	}
	if _, err := client.Append(context.Background(), stream, records, sdk.AppendOptions{Shard: &shard}); err != nil {
		log.Fatal(err)
	}
}
