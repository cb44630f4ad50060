package model

import (
	"slices"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// moveShard takes a replica from a broker, and then gives it one again.
func (r *run) moveShard() {
	s := r.pick(anyStream)
	if s == nil {
		return
	}
	r.heal()
	number, _ := r.pickShard(s)
	if !r.everyBrokerHoldsAll() {
		r.moveToSpareBroker(s, number)
		return
	}
	var all []string
	for _, b := range r.target.brokers() {
		all = append(all, b.id)
	}
	i := r.random.IntN(len(all))
	r.say("move shard %d of %s off broker %s, and back", number, s.name, all[i])
	for _, brokers := range [][]string{slices.Concat(all[:i], all[i+1:]), all} {
		within(patience, func() { // The controller may be changing the replicas too.
			request := &v1.MoveShardRequest{Stream: s.name, Shard: number, Brokers: brokers}
			if _, reason := try[v1.MoveShardResponse](r, request, v1.Reason_REASON_INVALID_ARGUMENT); reason != accepted {
				notYet("the move {%v} is refused", request)
			}
		})
	}
}

func (r *run) drainBroker() {
	r.heal()
	id := oneOf(r, r.target.brokers()...).id
	r.say("drain broker %s, and undo that", id)
	call[v1.DrainBrokerResponse](r, &v1.DrainBrokerRequest{Broker: id})
	within(patience, func() {
		list := call[v1.ListBrokersResponse](r, &v1.ListBrokersRequest{Brokers: []string{id}, CountShards: true})
		if leads := list.GetBrokers()[0].GetLeads(); leads > 0 {
			notYet("the drained broker still leads %d shards", leads)
		}
	})
	call[v1.DrainBrokerResponse](r, &v1.DrainBrokerRequest{Broker: id, Undo: true})
}

// repairSoundShard must give up nothing.
func (r *run) repairSoundShard() {
	s := r.pick(anyStream)
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	r.say("repair shard %d of %s", number, s.name)
	done := call[v1.RepairShardResponse](r, &v1.RepairShardRequest{Stream: s.name, Shard: number, Apply: true})
	if done.GetGivenUp() != nil || len(done.GetGaps()) > 0 || done.GetStateLost() {
		fail("the repair of a sound shard reports a loss: %v", done)
	}
}

// confirm gives the confirmations that a restored cluster may wait for.
func (r *run) confirm() {
	r.say("confirm the clock, and inherit the bucket")
	call[v1.ConfirmClockResponse](r, &v1.ConfirmClockRequest{})
	call[v1.InheritResponse](r, &v1.InheritRequest{})
	r.inherited = true
}

// finish checks that everything serves, deletes it all, and waits until the bucket holds no record.
func (r *run) finish() {
	r.heal()
	r.resumePushes()
	r.checkAll()
	r.noteSituations()
	for _, id := range sortedKeys(r.snapshots) {
		r.checkSnapshot(id)
	}
	r.say("append to every open shard")
	archived := false
	for _, s := range slices.DeleteFunc(r.list(""), isFeed) {
		for number, sh := range s.shards {
			w := r.newWrite(uint32(number), viaConnect, 1)
			w.key, w.token, w.archive = []byte("k1"), sh.fence, !archived
			for batch.ShardOf(w.key, len(s.shards)) != w.shard { // A table refuses any other key.
				w.key = append(w.key, 'k')
			}
			archived = archived || !s.closed
			if r.send(s, w) == s.closed {
				fail("shard %d of %s takes appends: %t, want %t", number, s.name, s.closed, !s.closed)
			}
		}
	}
	if archived && catch(r.checkNoRecords) == nil {
		fail("the bucket shows no record after an append with the acknowledgement archive")
	}
	r.confirm()
	r.checkHealth()
	for _, s := range r.list("") {
		r.delete(s, viaConnect)
	}
	if r.oneIn(2) && !r.rewound { // A scheduled snapshot may keep a discarded stream.
		for _, name := range sortedKeys(r.deleted) {
			r.purge(name)
		}
	} else {
		r.dropAllSnapshots()
	}
	r.checkAll()
	r.say("wait until the bucket holds no record")
	within(r.background, r.checkNoRecords)
}
