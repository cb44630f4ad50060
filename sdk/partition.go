package sdk

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/sdk/batch"
)

// Partitioner is a rule by which a [Producer] chooses the shard of a record.
type Partitioner uint8

const (
	// ByKey hashes the key as Kafka's default partitioner does, so that records with the
	// same key stay in order. Records without a key go to a random shard, which changes
	// after 1000 records so that batches fill.
	ByKey Partitioner = iota
	// RoundRobin sends each record to the next shard in turn and ignores keys.
	RoundRobin
	// ByRecordShard sends each record to the shard in its Shard field.
	ByRecordShard
)

// stickyRecords is how many records without a key go to one shard before [ByKey] picks another.
const stickyRecords = 1000

// Shards returns the number of shards of the producer's stream. It connects as the first
// append does, so it creates the stream if the namespace creates streams on append.
func (p *Producer) Shards(ctx context.Context) (uint32, error) {
	if p.bad != nil {
		return 0, p.bad
	}
	lanes, err := p.open(ctx, new(time.Time))
	return uint32(len(lanes)), err
}

// choose returns the lane of the shard that a record goes to.
func (p *Producer) choose(lanes []*lane, r *Record) (*lane, error) {
	n := uint32(len(lanes))
	var shard uint32
	switch {
	case p.o.Shard != nil:
		shard = *p.o.Shard
	case p.o.Partitioner == ByRecordShard:
		shard = r.Shard
	case n == 1:
	case p.o.Partitioner == ByKey && r.Key != nil:
		shard = batch.ShardOf(r.Key, len(lanes))
	default:
		shard = p.rotate(n)
	}
	if shard >= n {
		return nil, noSuchShard(p.op(), shard, n)
	}
	return lanes[shard], nil
}

// rotate returns the shard of a record whose key does not decide it.
func (p *Producer) rotate(shards uint32) uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.o.Partitioner == RoundRobin {
		// Both rules begin at a random shard, so that short-lived producers spread out too.
		p.sticky = (p.sticky + 1) % shards
	} else if p.stickied++; p.stickied > stickyRecords || p.sticky >= shards {
		p.sticky, p.stickied = rand.Uint32N(shards), 0
	}
	return p.sticky
}

func noSuchShard(op string, shard, shards uint32) *Error {
	has := "only shard 0"
	if shards > 1 {
		has = fmt.Sprintf("shards 0 to %d", shards-1)
	}
	return invalidf(op, "shard %d does not exist: the stream has %s", shard, has)
}
