package example_test

import (
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect starts an empty server, and returns a client for it and its address.
func connect(t *testing.T) (*sdk.Client, string) {
	t.Helper()
	address, err := loopback.Hold()
	check(t, err)
	dir := t.TempDir()
	dev := cluster.Dev(cluster.Binary(t), address, filepath.Join(dir, "log"), "--data", filepath.Join(dir, "data"), cluster.SmallLogFiles)
	check(t, dev.Up(t.Context()))
	t.Cleanup(dev.Kill)
	client, err := sdk.Dial(address)
	check(t, err)
	t.Cleanup(func() { check(t, client.Close()) })
	return client, address
}

// createStream creates a stream with a number of shards.
func createStream(t *testing.T, client *sdk.Client, stream string, shards uint32) {
	_, err := client.CreateStream(t.Context(), stream, sdk.CreateOptions{Shards: shards})
	if err != nil {
		t.Fatal(err)
	}
}

// appendTo appends one record for each value to a shard.
func appendTo(t *testing.T, client *sdk.Client, stream string, shard uint32, values ...string) {
	var records []sdk.Record
	for _, value := range values {
		records = append(records, sdk.Record{Value: []byte(value)})
	}
	if _, err := client.Append(t.Context(), stream, records, sdk.AppendOptions{Shard: &shard}); err != nil {
		t.Fatal(err)
	}
}
