package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// KeyValue creates a bucket with a replica on every node and otherwise default settings. It
// returns the bucket on a connection to its leader, and a function that closes the connections.
func (s *System) KeyValue(ctx context.Context, bucket string) (_ jetstream.KeyValue, closeAll func() error, err error) {
	c, err := s.connect()
	if err != nil {
		return nil, nil, err
	}
	kv, err := retry(ctx, func(ctx context.Context) (jetstream.KeyValue, error) {
		return c.first().CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket, Storage: jetstream.FileStorage, Replicas: len(c.nodes)})
	})
	var leader jetstream.JetStream
	if err == nil {
		leader, _, err = c.leader(ctx, driver.Stream{Name: "KV_" + bucket})
	}
	if err == nil {
		kv, err = leader.KeyValue(ctx, bucket)
	}
	if err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	return kv, c.Close, nil
}
