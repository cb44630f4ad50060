package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// WorkQueue creates a stream with work-queue retention and a durable pull consumer, both with a
// replica on every node. The stream's subject is its name. It returns a connection to the stream's
// leader, the consumer, and a function that closes the connections.
func (s *System) WorkQueue(ctx context.Context, name string, maxUnacked int) (js jetstream.JetStream, _ jetstream.Consumer, closeAll func() error, err error) {
	c, err := s.connect()
	if err != nil {
		return nil, nil, nil, err
	}
	_, err = retry(ctx, func(ctx context.Context) (jetstream.Stream, error) {
		return c.first().CreateStream(ctx, jetstream.StreamConfig{
			Name: name, Subjects: []string{name}, Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage, Replicas: len(c.nodes),
		})
	})
	if err == nil {
		js, _, err = c.leader(ctx, driver.Stream{Name: name})
	}
	var consumer jetstream.Consumer
	if err == nil {
		consumer, err = retry(ctx, func(ctx context.Context) (jetstream.Consumer, error) {
			return js.CreateOrUpdateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: maxUnacked})
		})
	}
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	return js, consumer, c.Close, nil
}
