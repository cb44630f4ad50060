package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const loadStream, loadShards = "app/events", 6

// mixedLoad is an application with a producer, a reader at the tail, a group and a queue. They keep
// their connections, and all begin at one broker.
type mixedLoad struct {
	c        *nodetest.Cluster
	client   *sdk.Client
	producer *sdk.Producer
	shards   []meta.ShardID
	archived []meta.ShardID
	stop     func()

	mu       sync.Mutex
	serial   int
	appended []string
	seen     map[string]bool // By consumer and value.
}

func startMixedLoad(c *nodetest.Cluster, first *nodetest.Node) *mixedLoad {
	addresses := []string{first.Address}
	for _, n := range first.Others() {
		addresses = append(addresses, n.Address)
	}
	client, err := sdk.Dial(strings.Join(addresses, ","), sdk.Options{DialContext: c.Dial, Token: c.RootToken})
	if err != nil {
		c.T.Fatal(err)
	}
	l := &mixedLoad{c: c, client: client, seen: map[string]bool{}}
	l.shards, l.archived = c.Create(loadStream, loadShards), c.Create("app/archived", 3)
	for _, ids := range [][]meta.ShardID{l.shards, l.archived} {
		for i, id := range ids {
			c.Append(id, "first")
			c.Lead(c.Nodes[i%len(c.Nodes)], id)
		}
	}
	l.producer = client.Producer(loadStream, sdk.ProducerOptions{Partitioner: sdk.RoundRobin})

	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	l.stop = sync.OnceFunc(func() {
		cancel()
		tasks.Wait()
		_ = client.Close()
	})
	c.T.Cleanup(l.stop)
	see := func(consumer string, value []byte, err error) {
		if err != nil && ctx.Err() == nil {
			c.T.Errorf("the %s fails: %v", consumer, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.seen[consumer+" "+string(value)] = true
	}
	tasks.Go(func() {
		for r, err := range client.Read(ctx, loadStream, sdk.FromStart(), sdk.Follow()) {
			see("reader", r.Value, err)
		}
	})
	tasks.Go(func() {
		for r, err := range client.Group(loadStream, "group").Records(ctx) {
			see("group", r.Value, err)
		}
	})
	tasks.Go(func() {
		see("queue", nil, client.Queue(loadStream, "queue").Work(ctx, func(_ context.Context, job *sdk.Job) error {
			see("queue", job.Value, nil)
			return nil
		}))
	})
	return l
}

func (l *mixedLoad) unique(prefix string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.serial++
	return fmt.Sprint(prefix, l.serial)
}

// round uses every feature at once, and gives each the same time.
func (l *mixedLoad) round(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	steps := []func() error{func() error { return l.create(ctx) }}
	for range loadShards {
		steps = append(steps, func() error { return l.deliver(ctx) })
	}
	for _, id := range l.archived {
		steps = append(steps, func() error {
			o := sdk.AppendOptions{Shard: &id.Shard, Ack: sdk.AckArchive}
			_, err := l.client.Append(ctx, id.Stream.String(), []sdk.Record{{Value: []byte("x")}}, o)
			return err
		})
	}
	errs := make([]error, len(steps))
	var running sync.WaitGroup
	for i, step := range steps {
		running.Go(func() { errs[i] = step() })
	}
	running.Wait()
	return errors.Join(errs...)
}

// during starts a round every two seconds, whatever becomes of the earlier ones.
func (l *mixedLoad) during(d time.Duration) {
	var rounds sync.WaitGroup
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Second) {
		rounds.Go(func() { _ = l.round(time.Until(end)) })
	}
	rounds.Wait()
}

func (l *mixedLoad) create(ctx context.Context) error {
	name := l.unique("app/new-")
	if _, err := l.client.CreateStream(ctx, name); err != nil {
		return err
	}
	_, err := l.client.Append(ctx, name, []sdk.Record{{Value: []byte("x")}})
	return err
}

// deliver appends a record, and waits until every consumer has it.
func (l *mixedLoad) deliver(ctx context.Context) error {
	value := l.unique("record-")
	if _, err := l.producer.Append(ctx, sdk.Record{Value: []byte(value)}); err != nil {
		return err
	}
	l.mu.Lock()
	l.appended = append(l.appended, value)
	l.mu.Unlock()
	for l.missing(value) != nil && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	return l.missing(value)
}

func (l *mixedLoad) missing(values ...string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, value := range values {
		for _, consumer := range []string{"reader", "group", "queue"} {
			if !l.seen[consumer+" "+value] {
				return fmt.Errorf("the %s has not received %s", consumer, value)
			}
		}
	}
	return nil
}

// checkNothingLost waits until every acknowledged record was delivered, and checks that it is stored once.
func (l *mixedLoad) checkNothingLost() {
	l.c.Eventually("all records are delivered", func() bool { return l.missing(l.appended...) == nil })
	stored := map[string]int{}
	for _, id := range l.shards {
		for _, value := range l.c.Read(id, 0) {
			stored[value]++
		}
	}
	for _, value := range l.appended {
		if stored[value] != 1 {
			l.c.T.Errorf("%s is stored %d times, want once", value, stored[value])
		}
	}
}

// checkHTTP appends to each shard and reads it through one broker, as a client without retries does.
func (l *mixedLoad) checkHTTP(n *nodetest.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	for _, id := range l.archived {
		path := fmt.Sprintf("/v1/stream/%s?shard=%d", id.Stream, id.Shard)
		for method, body := range map[string][]byte{http.MethodPost: []byte("x"), http.MethodGet: nil} {
			response, text, err := n.Client.Do(ctx, method, path, http.Header{"Content-Type": {"application/octet-stream"}}, body)
			if err != nil || response.StatusCode >= 300 {
				l.c.T.Errorf("%s %s through broker %s = %q, %v; want success", method, path, n.ID, text, err)
			}
		}
	}
}
