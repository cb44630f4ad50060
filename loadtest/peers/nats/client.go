package nats

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// patience bounds a request. The library's 5 s would count a busy server as a failed one.
const patience = time.Minute

// readAhead is the bytes that a reader asks for at once. The library's 500 messages are slower.
const readAhead = 4 << 20

// client has a connection to each node.
type client struct {
	publishing Publishing
	nodes      map[string]jetstream.JetStream // by the server's name
	pending    pending
}

// Connect implements [driver.Target].
func (s *System) Connect(context.Context) (driver.Client, error) { return s.connect() }

func (s *System) connect() (*client, error) {
	c := &client{publishing: s.publishing, nodes: map[string]jetstream.JetStream{}, pending: pending{records: map[*nats.Msg]record{}}}
	for name, address := range s.addresses {
		conn, err := nats.Connect(address, nats.Timeout(patience))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("connect to %s: %w", name, err), c.Close())
		}
		js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(patience),
			jetstream.WithPublishAsyncMaxPending(math.MaxInt32), // the runner has the window
			jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, ack *jetstream.PubAck) {
				c.pending.answer(m, ack.Sequence, nil)
			}),
			jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { c.pending.answer(m, 0, err) }))
		if err != nil {
			conn.Close()
			return nil, errors.Join(err, c.Close())
		}
		c.nodes[name] = js
	}
	return c, nil
}

// first is the connection for requests that any node answers.
func (c *client) first() jetstream.JetStream { return c.nodes[nodeName(0)] }

// retry repeats a request that changes nothing the second time. A cluster refuses or
// ignores requests while it elects a leader or learns of its nodes.
func retry[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	wait := time.Second
	return backoff.Retry(ctx, func() (T, error) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		answer, err := request(ctx)
		if ctx.Err() != nil {
			wait *= 2
		}
		return answer, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(50*time.Millisecond)), backoff.WithMaxElapsedTime(patience))
}

func (c *client) Create(ctx context.Context, s driver.Stream) error {
	if err := peers.Supported(s, driver.ProducerOptions{}); err != nil {
		return err
	}
	_, err := retry(ctx, func(ctx context.Context) (jetstream.Stream, error) {
		return c.first().CreateStream(ctx, jetstream.StreamConfig{
			Name: s.Name, Subjects: []string{s.Name}, Storage: jetstream.FileStorage, Replicas: len(c.nodes),
			AllowAtomicPublish: c.publishing == Atomic, AllowBatchPublish: c.publishing == Fast,
		})
	})
	return err
}

// IsLimit reports whether err is a server's answer that it takes no more streams. A failure
// of its store is not: that is how a full disk or too few file descriptors show.
func IsLimit(err error) bool {
	const insufficientResources, maximumStreams = 10023, 10027
	answer, ok := errors.AsType[*jetstream.APIError](err)
	return ok && (answer.ErrorCode == insufficientResources || answer.ErrorCode == maximumStreams)
}

func (c *client) Delete(ctx context.Context, s driver.Stream) error {
	return c.first().DeleteStream(ctx, s.Name)
}

// leader returns the connection to a stream's leader, and the stream's last sequence number.
func (c *client) leader(ctx context.Context, s driver.Stream) (js jetstream.JetStream, last uint64, err error) {
	js, err = retry(ctx, func(ctx context.Context) (jetstream.JetStream, error) {
		stream, err := c.first().Stream(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		info := stream.CachedInfo()
		last = info.State.LastSeq
		if len(c.nodes) == 1 {
			return c.first(), nil
		}
		if info.Cluster == nil || info.Cluster.Leader == "" {
			return nil, fmt.Errorf("stream %s has no leader", s.Name)
		}
		return c.nodes[info.Cluster.Leader], nil
	})
	return js, last, err
}

func (c *client) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	js, last, err := c.leader(ctx, s)
	if err != nil || !follow && last == 0 {
		return err
	}
	consumer, err := retry(ctx, func(ctx context.Context) (jetstream.Consumer, error) {
		return js.OrderedConsumer(ctx, s.Name, jetstream.OrderedConsumerConfig{InactiveThreshold: 10 * time.Second})
	})
	if err != nil {
		return err
	}
	read := peers.NewRead(each)
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		meta, err := m.Metadata()
		if err == nil {
			read.Deliver(meta.Sequence.Stream, m.Data())
		}
		if err != nil || !follow && meta.Sequence.Stream >= last {
			read.End(err)
		}
	}, jetstream.PullMaxBytes(readAhead))
	if err != nil {
		return err
	}
	defer consuming.Stop()
	return read.Wait(ctx)
}

func (c *client) Close() error {
	for _, js := range c.nodes {
		js.Conn().Close()
	}
	return nil
}
