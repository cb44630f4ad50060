package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	loadStream = "load/records"
	loadShards = 3
	producers  = 2
)

// load is the clients that run through a whole rolling upgrade: producers, a client that retries
// by itself, and a reader that follows.
type load struct {
	client  *sdk.Client
	notes   []*cluster.Notes
	retrier *cluster.Retrier
	running sync.WaitGroup
	stop    context.CancelFunc
}

func startLoad(ctx context.Context, servers string) (*load, error) {
	c, err := cluster.Dial(servers)
	if err != nil {
		return nil, err
	}
	if _, err := c.CreateNamespace(ctx, "load", nil, ""); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s, err := c.CreateStream(ctx, loadStream, sdk.CreateOptions{Shards: loadShards})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	l, begin := &load{client: c}, time.Now()
	notes := func() *cluster.Notes {
		l.notes = append(l.notes, &cluster.Notes{Begin: begin})
		return l.notes[len(l.notes)-1]
	}
	ctx, l.stop = context.WithCancel(ctx)
	for id := range producers {
		p, n := cluster.Producer{ID: id, Stream: loadStream, Every: 5 * time.Millisecond}, notes()
		l.running.Go(func() { p.Run(ctx, c, n, sdk.ProducerOptions{}) })
	}
	log := check.Log{Stream: loadStream, Incarnation: s.GetIncarnation()}
	l.retrier = cluster.NewRetrier(servers, producers, log, notes(), rand.New(rand.NewPCG(1, 1)))
	l.running.Go(func() { l.retrier.Run(ctx) })
	seen := notes()
	l.running.Go(func() {
		for r, err := range c.Read(ctx, loadStream, sdk.FromStart(), sdk.Follow()) {
			if err == nil {
				seen.Saw(loadStream, r)
			} else if ctx.Err() == nil {
				seen.Trouble = fmt.Errorf("the following reader failed: %w", err)
			}
		}
	})
	return l, nil
}

// advances waits until every shard has taken more records.
func (l *load) advances(ctx context.Context) error {
	for number := range uint32(loadShards) {
		shard := sdk.Shard{Stream: loadStream, Number: number}
		before, err := l.tail(ctx, shard)
		if err != nil {
			return err
		}
		err = eventually(ctx, func() error {
			now, err := l.tail(ctx, shard)
			if err == nil && now.Next < before.Next+50 {
				err = fmt.Errorf("%s takes no records: its tail went from %d to %d", shard, before.Next, now.Next)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// tail has its own deadline, so that a call that hangs and a slow load give different errors.
func (l *load) tail(ctx context.Context, shard sdk.Shard) (sdk.Tail, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	return l.client.CheckTail(ctx, shard)
}

// close ends the clients.
func (l *load) close() error {
	l.stop()
	err := l.client.Close()
	l.running.Wait()
	if errors.Is(err, sdk.ErrClosed) { // Appends that were still in flight are not part of the result.
		return nil
	}
	return err
}

// verify ends the load and compares what the clients saw with what the stream holds.
func (l *load) verify(ctx context.Context) error {
	l.stop()
	l.running.Wait()
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	_, resendErr := l.retrier.Again(ctx)
	reads, readErr := cluster.ReadAll(ctx, l.client, loadStream)
	h, errs := check.History{Reads: reads}, []error{resendErr, readErr}
	for _, n := range l.notes {
		h.Add(n.All())
		errs = append(errs, n.Trouble)
	}
	report := check.Check(&h)
	fmt.Printf("      %d records acknowledged, %d lost, %d duplicated, %d refused\n", report.Acked, report.Count[check.Lost], report.Count[check.Duplicated], report.Refused)
	if !report.OK() {
		errs = append(errs, errors.New(strings.Join(report.Examples, "\n")))
	}
	return errors.Join(errs...)
}
