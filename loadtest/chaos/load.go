package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	namespace  = "chaos"
	producers  = 4 // append without waiting, to all shards of one stream
	bulkShards = 2
	deciders   = 3 // append on condition, to the one shard of another
)

// Load is the clients of one scenario, ten, each with connections of its own.
type Load struct {
	servers string
	seed    uint64
	bulk    string // the producers' stream, which may be deleted and recreated
	strict  check.Log
	probes  []string // streams that the scenario writes itself
	begin   time.Time

	admin   *sdk.Client
	retrier *cluster.Retrier
	clients []*sdk.Client
	notes   []*cluster.Notes
	writing sync.WaitGroup
	reading sync.WaitGroup
	stop    context.CancelFunc // writers
	leave   context.CancelFunc // readers
}

// NewLoad makes the scenario's streams and sets the clients to work.
func NewLoad(ctx context.Context, servers, scenario string, seed uint64) (*Load, error) {
	l := &Load{servers: servers, seed: seed, begin: time.Now(), bulk: namespace + "/" + scenario + "/bulk"}
	l.admin = l.client()
	if _, err := l.admin.CreateNamespace(ctx, namespace, nil, ""); err != nil && !errors.Is(err, sdk.ErrExists) {
		return nil, errors.Join(err, l.close())
	}
	if err := l.create(ctx); err != nil {
		return nil, errors.Join(err, l.close())
	}
	s, err := l.admin.CreateStream(ctx, namespace+"/"+scenario+"/strict", sdk.CreateOptions{Shards: 1})
	if err != nil {
		return nil, errors.Join(err, l.close())
	}
	l.strict = check.Log{Stream: s.GetName(), Incarnation: s.GetIncarnation()}
	writing, stop := context.WithCancel(context.Background())
	reading, leave := context.WithCancel(context.Background())
	l.stop, l.leave = stop, leave
	for id := range producers {
		c, n := l.client(), l.note()
		p := cluster.Producer{ID: id, Stream: l.bulk, Every: 4 * time.Millisecond}
		l.writing.Go(func() { p.Run(writing, c, n, sdk.ProducerOptions{}) })
	}
	for id := range deciders {
		c, n := l.client(), l.note()
		l.writing.Go(func() { l.decide(writing, c, n, producers+id) })
	}
	l.retrier = cluster.NewRetrier(servers, producers+deciders, l.strict, l.note(), rand.New(rand.NewPCG(seed, producers+deciders)))
	l.writing.Go(func() { l.retrier.Run(writing) })
	for _, stream := range []string{l.bulk, l.strict.Stream} {
		c, n := l.client(), l.note()
		l.reading.Go(func() { follow(reading, c, n, stream) })
	}
	return l, nil
}

func (l *Load) create(ctx context.Context) error {
	_, err := l.admin.CreateStream(ctx, l.bulk, sdk.CreateOptions{Shards: bulkShards})
	return err
}

func (l *Load) client() *sdk.Client {
	c, err := cluster.Dial(l.servers)
	if err != nil {
		panic(err) // the addresses are ours
	}
	l.clients = append(l.clients, c)
	return c
}

func (l *Load) note() *cluster.Notes {
	n := &cluster.Notes{Begin: l.begin}
	l.notes = append(l.notes, n)
	return n
}

func (l *Load) close() (err error) {
	for _, c := range l.clients {
		err = errors.Join(err, c.Close())
	}
	return err
}

// decide looks at the tail and appends there, if nobody was faster.
func (l *Load) decide(ctx context.Context, c *sdk.Client, notes *cluster.Notes, id int) {
	random := rand.New(rand.NewPCG(l.seed, uint64(id)))
	shard, zero := sdk.Shard{Stream: l.strict.Stream, Incarnation: l.strict.Incarnation}, uint32(0)
	for n := 0; cluster.Sleep(ctx, time.Duration(random.IntN(10))*time.Millisecond) == nil; n++ {
		func() {
			try, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			called := notes.Now()
			tail, err := c.CheckTail(try, shard)
			if err != nil {
				return
			}
			notes.Tail(check.Tail{Log: l.strict, Called: called, Returned: notes.Now(), Next: tail.Next})
			v := cluster.Value(id, n)
			i := notes.Ask(check.Append{Client: id, Value: v, Log: l.strict, Expected: &tail.Next})
			at, err := c.Append(try, l.strict.Stream, []sdk.Record{{Value: []byte(v)}},
				sdk.AppendOptions{Shard: &zero, Incarnation: l.strict.Incarnation, ExpectedOffset: &tail.Next, Idempotent: n%8 == 0})
			notes.Answer(i, l.strict.Stream, at.Position, err)
		}()
	}
}

// follow reads a stream from its start, and the next one of that name when it is gone.
func follow(ctx context.Context, c *sdk.Client, notes *cluster.Notes, stream string) {
	for ctx.Err() == nil {
		for r, err := range c.Read(ctx, stream, sdk.FromStart(), sdk.Follow()) {
			switch {
			case err == nil:
				notes.Saw(stream, r)
			case ctx.Err() == nil && !errors.Is(err, sdk.ErrStreamDeleted) && !errors.Is(err, sdk.ErrNotFound):
				notes.Trouble = fmt.Errorf("a reader was sent away: %w", err)
				return
			}
		}
		notes.Turn()
		_ = cluster.Sleep(ctx, 10*time.Millisecond)
	}
}
