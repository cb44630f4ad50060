package model

import (
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// taken is a snapshot that has every shard.
type taken struct {
	*v1.Snapshot
	span
}

// startOperators starts a client for each operation that a text names.
func (b *burst) startOperators(r *run, task string) *sync.WaitGroup {
	operations := map[string]func(*client){
		"snapshot": (*client).takeSnapshots, "trim": (*client).trimLogs, "growth": (*client).addShard, "drain": (*client).moveLeaders,
	}
	operators := new(sync.WaitGroup)
	for _, name := range sortedKeys(operations) {
		if strings.Contains(task, name) {
			c := b.newClient(r)
			c.start(operators, func() {
				c.pauseUpTo(2 * time.Second)
				operations[name](c)
			})
		}
	}
	return operators
}

// takeSnapshots takes a few snapshots. Only a fault may make one fail, or lack a shard.
func (c *client) takeSnapshots() {
	count := c.between(1, 2)
	if c.b.crowded {
		count = 4
	}
	for range count {
		var got *v1.Snapshot
		during := c.b.timed(func() { got = c.trySnapshot() })
		c.say("meanwhile, take the snapshot {%v}", got)
		if got.GetState() == "kept" && got.GetMissing() == 0 {
			c.taken = append(c.taken, taken{got, during})
		} else if c.b.calm && !c.realTime {
			fail("the snapshot of a healthy, busy cluster is incomplete: %v", got)
		}
	}
}

// trimLogs trims only what it has read, so that the history has every record.
func (c *client) trimLogs() {
	next := map[place]uint64{}
	for range 3 {
		p := c.pickPlace()
		from := max(next[p], p.former().tail())
		next[p] = c.readFrom(p, from, 1000).GetNextOffset()
		before := c.between(from, max(from, next[p]))
		next[p] = max(next[p], from)
		c.say("meanwhile, trim shard %d of %s before %d", p.number, p.s.name, before)
		during := c.b.timed(func() {
			call[v1.TrimResponse](c.run, &v1.TrimRequest{Stream: p.s.name, Shard: p.number, Before: before})
		})
		c.trims = append(c.trims, trim{p, during, before})
		c.raised(p.start(), during, before)
		c.pauseUpTo(time.Second)
	}
}

// moveLeaders drains a broker for a moment. That is refused while the broker is down, or too few others are up.
func (c *client) moveLeaders() {
	id := oneOf(c.run, c.target.brokers()...).id
	c.say("meanwhile, drain broker %s, and undo that", id)
	for _, undo := range []bool{false, true} {
		within(patience, func() {
			request := &v1.DrainBrokerRequest{Broker: id, Undo: undo}
			if _, reason := try[v1.DrainBrokerResponse](c.run, request, v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_INVALID_ARGUMENT); reason != accepted {
				notYet("the request {%v} is refused with %v", request, reason)
			}
		})
		c.pauseUpTo(3 * time.Second)
	}
}

// undoDrains follows moveLeaders once the faults have ended. A drain can outlast its undo: a fault may have held back
// one of its attempts, or a broker may have registered again before it had learned of the undo.
func (r *run) undoDrains() {
	for _, b := range r.target.brokers() {
		call[v1.DrainBrokerResponse](r, &v1.DrainBrokerRequest{Broker: b.id, Undo: true})
	}
}

// addShard grows a stream, and lets the clients use the new shard.
func (c *client) addShard() {
	s := oneOf(c.run, c.b.logs...)
	if s.ordered() {
		return
	}
	added := place{s, uint32(len(s.shards))}
	c.say("meanwhile, add shard %d to %s", added.number, s.name)
	during := c.b.timed(func() {
		call[v1.GrowStreamResponse](c.run, &v1.GrowStreamRequest{Stream: s.name, Shards: added.number + 1})
	})
	c.raised(shardCount(s), during, uint64(added.number+1))
	if !c.b.calm || c.realTime {
		time.Sleep(staleReads)
	}
	time.Sleep(time.Millisecond)
	c.b.places.Store(new(slices.Concat(*c.b.places.Load(), []place{added})))
	time.Sleep(time.Second)
}
