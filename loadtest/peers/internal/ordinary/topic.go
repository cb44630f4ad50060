package ordinary

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Topic is a topic with a replica on every broker, and what it has acknowledged.
type Topic struct {
	endpoint franz.Endpoint
	stream   driver.Stream
	seed     maphash.Seed
	closing  sync.WaitGroup // The clients that are being closed.

	mu      sync.Mutex
	acked   *ledger
	failure error // Of the first record that was not acknowledged.
}

// Create creates a topic with a new name, and returns when each partition has a leader.
func Create(ctx context.Context, endpoint franz.Endpoint, partitions int) (*Topic, error) {
	client, err := endpoint.ConnectWith(nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }()
	stream := driver.Stream{Name: fmt.Sprint("ordinary-", time.Now().UnixNano()), Shards: partitions}
	if err := client.Create(ctx, stream); err != nil {
		return nil, fmt.Errorf("create the topic %s: %w", stream.Name, err)
	}
	seed := maphash.MakeSeed()
	return &Topic{endpoint: endpoint, stream: stream, seed: seed, acked: newLedger(seed, partitions)}, nil
}

// Close waits until the clients of finished loads are closed. It does not delete the topic.
func (t *Topic) Close() { t.closing.Wait() }

// release closes a client in the background, because a reader first waits for its fetch at the tail.
func (t *Topic) release(client *kgo.Client) { t.closing.Go(client.Close) }

// Acknowledged returns the number of acknowledged records, and the bytes of their keys and values.
func (t *Topic) Acknowledged() (records, bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.acked.records, t.acked.bytes
}

// CheckEnds returns an error if the topic has more or fewer records than it has acknowledged.
func (t *Topic) CheckEnds(ctx context.Context) error {
	ends, err := t.endpoint.Ends(ctx, t.stream)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.acked.checkEnds(ends)
}

// producer is a client whose answers go into the topic's ledger.
type producer struct {
	topic    *Topic
	client   *kgo.Client
	answered func(*kgo.Record, error)
}

func (t *Topic) newProducer(options ...kgo.Opt) (*producer, error) {
	client, err := t.endpoint.NewClient(options...)
	if err != nil {
		return nil, err
	}
	return &producer{topic: t, client: client, answered: t.answered}, nil
}

func (t *Topic) answered(r *kgo.Record, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.acked.add(r)
	} else if t.failure == nil {
		t.failure = fmt.Errorf("a record was not acknowledged: %w", err)
	}
}

func (p *producer) send(ctx context.Context, key, value []byte) {
	p.client.Produce(ctx, &kgo.Record{Topic: p.topic.stream.Name, Key: key, Value: value}, p.answered)
}

// flush waits for the producer's answers. It fails if any record of the topic was not acknowledged.
func (p *producer) flush(ctx context.Context) error {
	if err := p.client.Flush(ctx); err != nil {
		return fmt.Errorf("wait for acknowledgements: %w", err)
	}
	p.topic.mu.Lock()
	defer p.topic.mu.Unlock()
	return p.topic.failure
}
