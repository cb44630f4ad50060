package rabbitmq

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const (
	patience = time.Minute
	// socketBuffer replaces the library's 8 KiB, which throttle a connection.
	socketBuffer = 4 << 20
)

type client struct {
	*stream.Environment
	nodes int
}

// Connect implements [driver.Target].
func (s *System) Connect(context.Context) (driver.Client, error) {
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + s.addresses[0] + "/").
		SetRPCTimeout(patience).SetReadBuffer(socketBuffer).SetWriteBuffer(socketBuffer).SetNoDelay(true))
	if err != nil {
		return nil, fmt.Errorf("connect to RabbitMQ: %w", err)
	}
	return &client{env, s.Nodes}, nil
}

func (c *client) Create(ctx context.Context, s driver.Stream) error {
	if err := peers.Supported(s, driver.ProducerOptions{}); err != nil {
		return err
	}
	if err := c.DeclareStream(s.Name, stream.NewStreamOptions()); err != nil {
		return err
	}
	return c.available(ctx, s)
}

// available waits until a stream has a leader, and a replica on every other node.
func (c *client) available(ctx context.Context, s driver.Stream) error {
	_, err := backoff.Retry(ctx, func() (any, error) {
		m, err := c.StreamMetaData(s.Name)
		if err == nil && len(m.Replicas) != c.nodes-1 {
			err = fmt.Errorf("stream %s has %d of %d copies", s.Name, len(m.Replicas)+1, c.nodes)
		}
		return nil, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(20*time.Millisecond)), backoff.WithMaxElapsedTime(patience))
	return err
}

func (c *client) Delete(_ context.Context, s driver.Stream) error { return c.DeleteStream(s.Name) }

// endMark begins a message that is no record. The protocol of Debian's version does not tell
// where a stream ends, so a read that is to end appends a mark and reads up to it.
const endMark = "\x00end of the read "

func (c *client) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	if err := c.available(ctx, s); err != nil {
		return err
	}
	read, mark := peers.NewRead(each), []byte(endMark+rand.Text())
	defer read.End(nil)
	if !follow {
		p, err := c.Producer(ctx, s, driver.ProducerOptions{InFlight: 1, Answer: func(_ uint64, a driver.Answer) {
			if a.Err != nil {
				read.End(fmt.Errorf("mark the end of %s: %w", s.Name, a.Err))
			}
		}})
		if err != nil {
			return err
		}
		defer p.Close()
		p.Send(ctx, 0, []driver.Record{{Value: mark}})
	}
	consumer, err := c.NewConsumer(s.Name, func(from stream.ConsumerContext, m *amqp.Message) {
		if value := m.GetData(); !bytes.HasPrefix(value, []byte(endMark)) {
			read.Deliver(uint64(from.Consumer.GetOffset()), value)
		} else if bytes.Equal(value, mark) {
			read.End(nil)
		}
	}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	closed := consumer.NotifyClose()
	go func() { read.End(fmt.Errorf("the consumer of %s was closed: %s", s.Name, (<-closed).Reason)) }()
	return read.Wait(ctx)
}
