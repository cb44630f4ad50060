package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	groupShards  = 6
	groupMembers = 3
	// groupSession is short enough for members to expire when a broker is paused.
	groupSession = 3 * time.Second
)

// groupLoad is a producer, and members of one consumer group that keep leaving and joining.
type groupLoad struct {
	stream  string
	name    string
	admin   *sdk.Client
	stop    context.CancelFunc // Stops the producer.
	leave   context.CancelFunc // Stops the members.
	writing sync.WaitGroup
	reading sync.WaitGroup

	mu      sync.Mutex
	history groupHistory
}

// startGroupLoad starts the load on a new stream, in the scenarios that stop, pause or cut off
// brokers. The caller must call finish before it closes l, which owns the clients.
func startGroupLoad(ctx context.Context, l *Load, scenario string) (finish func(context.Context) error) {
	if !slices.Contains([]string{"kill", "pause", "partition", "power", "blackout", "clock", "rolling"}, scenario) {
		return func(context.Context) error { return nil }
	}
	g := &groupLoad{stream: namespace + "/" + scenario + "/group", name: scenario, admin: l.client()}
	if _, err := g.admin.CreateStream(ctx, g.stream, sdk.CreateOptions{Shards: groupShards}); err != nil {
		return func(context.Context) error { return err }
	}
	var writing, reading context.Context
	writing, g.stop = context.WithCancel(context.Background())
	reading, g.leave = context.WithCancel(context.Background())
	for shard := range uint32(groupShards) {
		g.writing.Go(func() {
			for cluster.Sleep(writing, 50*time.Millisecond) == nil {
				// Whatever is stored must be delivered, so the outcome does not matter.
				_, _ = g.admin.Append(writing, g.stream, []sdk.Record{{}}, sdk.AppendOptions{Shard: &shard})
			}
		})
	}
	for i := range groupMembers {
		client, random := l.client(), rand.New(rand.NewPCG(l.seed, uint64(100+i)))
		g.reading.Go(func() {
			for reading.Err() == nil {
				stay, cancel := context.WithCancel(reading)
				// Members stay once writing has ended. On a busy machine, a rebalance outlasts most of them.
				timer := time.AfterFunc(time.Second+time.Duration(random.Int64N(int64(10*time.Second))), func() {
					if writing.Err() == nil {
						cancel()
					}
				})
				g.member(stay, writing, client)
				timer.Stop()
				cancel()
			}
		})
	}
	return g.finish
}

// member is one member until ctx ends. Until writing ends, half of its records are committed at
// once. A slow machine builds up a backlog that way, which automatic commits then clear in time.
func (g *groupLoad) member(ctx, writing context.Context, client *sdk.Client) {
	tenures := map[uint32]int{}
	group := client.Group(g.stream, g.name, sdk.GroupOptions{
		SessionTimeout: groupSession,
		OnAssigned: func(_ context.Context, shards []sdk.Shard) {
			for _, s := range shards {
				g.record(func(h *groupHistory) { tenures[s.Number] = h.newTenure() })
			}
		},
	})
	for r, err := range group.Records(ctx) {
		if err != nil {
			if ctx.Err() == nil {
				g.record(func(h *groupHistory) { h.fail("a member was sent away: %v", err) })
			}
			return
		}
		g.record(func(h *groupHistory) { h.delivered(r.Shard, tenures[r.Shard], r.Offset) })
		if r.Offset%2 == 0 && writing.Err() == nil && group.Commit(ctx, r) == nil {
			g.record(func(h *groupHistory) { h.committed(r.Shard, r.Offset+1) })
		}
	}
}

func (g *groupLoad) record(f func(*groupHistory)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f(&g.history)
}

// finish waits until the group has committed every record, and returns what was wrong.
func (g *groupLoad) finish(ctx context.Context) error {
	g.stop()
	g.writing.Wait()
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	tails, err := g.drained(ctx)
	g.leave()
	g.reading.Wait()
	if err = errors.Join(err, g.history.verdict(tails)); err != nil {
		return fmt.Errorf("consumer group: %w", err)
	}
	return nil
}

// drained returns the next offset of each shard once the group has no lag.
func (g *groupLoad) drained(ctx context.Context) ([]uint64, error) {
	last := "none"
	for answers := 0; ; answers++ {
		described, err := g.admin.DescribeGroup(ctx, g.name, g.stream)
		if err != nil {
			return nil, fmt.Errorf("not every shard was read to its end: %w; the last of %d descriptions: %s", err, answers, last)
		}
		last = described.String()
		var tails []uint64
		for _, s := range described.GetShards() {
			if s.GetError() == "" && s.GetLag() == 0 {
				tails = append(tails, s.GetTail())
			}
		}
		if len(tails) == groupShards {
			return tails, nil
		}
		_ = cluster.Sleep(ctx, 100*time.Millisecond) // The next call reports the end of ctx.
	}
}
