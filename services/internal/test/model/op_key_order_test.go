package model

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file checks that groups and ordered queues keep the order of a key across added shards.

// keyProgress is what the members of a group have processed together. A record's value is its number within its key.
type keyProgress struct {
	mu      sync.Mutex
	next    map[string]int
	missing int
}

// process allows a record to be delivered again, but not before all earlier ones of its key.
func (p *keyProgress) process(x sdk.Record) (done bool, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	round, _ := strconv.Atoi(string(x.Value))
	want := p.next[string(x.Key)]
	if round > want {
		return false, fmt.Errorf("it gets record %d of key %s from shard %d before record %d", round, x.Key, x.Shard, want)
	}
	if round == want {
		p.next[string(x.Key)]++
		p.missing--
	}
	return p.missing == 0, nil
}

// checkKeyOrder lets some members read until they have all records. Older shards take longer to process, so that
// their records are overtaken unless the group waits for them.
func checkKeyOrder(members []*sdk.Group, keys, rounds int) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	defer cancel()
	readers, ctx := errgroup.WithContext(ctx)
	progress := &keyProgress{next: map[string]int{}, missing: keys * rounds}
	for _, member := range members {
		readers.Go(func() error {
			for x, err := range member.Records(ctx) {
				if ctx.Err() != nil {
					return nil
				}
				if err != nil {
					return err
				}
				time.Sleep(50 * time.Millisecond >> x.Shard)
				done, err := progress.process(x.Record)
				if err != nil {
					return err
				}
				if done {
					cancel()
				}
			}
			return nil
		})
	}
	if err := readers.Wait(); err != nil {
		fail("the group fails across added shards: %v", err)
	}
	if progress.missing > 0 {
		fail("the group lacks %d records; the next ones by key are %v", progress.missing, progress.next)
	}
}

func (r *run) workAcrossGrowth() { r.workAcrossGrowthOf(!r.oneIn(3)) }

// workAcrossGrowthOf appends jobs of some keys while their stream gains shards. If the ordered queue exists by then,
// the shards are multiplied, and the first jobs after that may come from a producer that has not noticed.
func (r *run) workAcrossGrowthOf(queueFirst bool) {
	r.onScratch("work on it in order across added shards", nil, func(s *stream) {
		settings := &v1.QueueSettings{Ordered: new(true), Lease: durationpb.New(30 * time.Second), MaxAttempts: 1000, OutageGrace: noGrace}
		if queueFirst {
			r.newScratchQueue(s, settings)
		}
		pending := map[string][]string{} // The unfinished jobs by key, oldest first.
		appendRound := func(shards int) {
			for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
				w := r.newWrite(batch.ShardOf([]byte(key), shards), viaConnect, 1)
				w.key = []byte(key)
				r.apply(s, w)
				pending[key] = append(pending[key], w.values...)
			}
			time.Sleep(time.Millisecond) // Append times decide the order, and simulated time may not have moved.
		}
		appendRound(1)
		for range 2 {
			former := len(s.shards)
			if queueFirst {
				r.grow(s, former*2, viaConnect)
			} else {
				r.grow(s, former+oneOf(r, 1, 2), viaConnect)
			}
			if queueFirst && r.oneIn(2) {
				appendRound(former)
			}
			appendRound(len(s.shards))
		}
		q := r.newScratchQueue(s, settings)
		q.workInOrder(pending)
		r.disturb(s)
		for len(pending) > 0 {
			q.workInOrder(pending)
		}
	})
}

// workInOrder takes all jobs that the queue delivers, and only then finishes most of them.
func (q scratchQueue) workInOrder(pending map[string][]string) {
	var held []*v1.Delivery
	within(patience, func() {
		held = q.receive()
		if len(held) == 0 {
			notYet("the ordered queue of %s delivers nothing, want the first jobs of %v", q.s.name, pending)
		}
	})
	for range q.s.shards { // One call may return the jobs of only one shard.
		held = append(held, q.receive()...)
	}
	for _, d := range held {
		jobs := pending[string(d.GetRecord().GetKey())]
		if slices.Index(jobs, valueOf(d)) > 0 {
			fail("the ordered queue delivers %s from shard %d before the older job %s of its key has finished", valueOf(d), d.GetShard(), jobs[0])
		}
	}
	for _, d := range held {
		how, key := oneOf(q.r, "ack", "ack", "ack", "ack", "nack", "postpone"), string(d.GetRecord().GetKey())
		q.r.say("%s %s", how, valueOf(d))
		reason := q.r.endLease(q.s, scratchGroup, how, d.GetReceipt(), 300*time.Millisecond)
		if how != "ack" || reason == stale && !q.r.uncertain {
			continue
		}
		pending[key] = slices.DeleteFunc(pending[key], func(value string) bool { return value == valueOf(d) })
		if len(pending[key]) == 0 {
			delete(pending, key)
		}
	}
}

func TestOrderedQueuesKeepTheOrderAcrossAddedShards(t *testing.T) {
	for name, queueFirst := range map[string]bool{"an older queue": true, "a newer queue": false} {
		t.Run(name, func(t *testing.T) { mustPass(t, directed(func(r *run) { r.workAcrossGrowthOf(queueFirst) })) })
	}
}

func TestGroupsKeepTheOrderAcrossAddedShards(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		for range 4 {
			r.consumeAcrossGrowth()
		}
	}))
}
