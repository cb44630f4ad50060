package model

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	// minReplicas is a majority of the three replicas that every cluster of a history has.
	minReplicas = 2
	// drainDelay is longer than the time after which a drain moves replicas.
	drainDelay = 40 * time.Second
)

func (r *run) anyBroker() int { return r.random.IntN(len(r.target.brokers())) }

// everyBrokerHoldsAll reports whether each broker has a replica of every shard that is awake.
func (r *run) everyBrokerHoldsAll() bool { return len(r.target.brokers()) == 3 }

// checkReplicaFloor checks that no shard has too few replicas. It reads the catalog's store itself, so it also
// works during a fault. A step that abandons a shard waits until that has its replicas again.
func (r *run) checkReplicaFloor() {
	m, inMemory := r.target.(memory)
	if !inMemory {
		return
	}
	ctx := context.Background()
	cat, err := catalog.Open(ctx, m.c.KV.Store, catalog.Options{})
	must(err)
	for row, err := range cat.Shards().EachServed(ctx) {
		must(err)
		if len(row.Members) < minReplicas {
			fail("shard %s has the replicas %v, want at least %d", row.ID, row.Members, minReplicas)
		}
	}
}

// drainInOutage leaves one or two brokers running, and drains one of them before or during that outage.
func (r *run) drainInOutage() {
	if s := r.pick(isUnfenced); s != nil && !r.realTime {
		r.drainWithSurvivors(s, oneOf(r, 1, 2, 2), r.oneIn(2))
	}
}

func (r *run) drainWithSurvivors(s *stream, survivors int, drainFirst bool) {
	r.heal()
	if r.quickJobs { // The outage then also meets shards that have no replicas.
		r.awaitHibernation(s)
	}
	order := r.random.Perm(len(r.target.brokers()))
	entry := order[0]
	drain := &v1.DrainBrokerRequest{Broker: r.target.brokers()[order[survivors-1]].id}
	if drainFirst {
		r.say("drain broker %s", drain.Broker)
		call[v1.DrainBrokerResponse](r, drain)
	}
	for _, i := range order[survivors:] {
		r.hurt(i, "kill")
	}
	r.entry = entry
	within(patience, func() {
		if brokers := call[v1.ClusterStatusResponse](r, &v1.ClusterStatusRequest{}).GetBrokers(); len(brokers) != survivors {
			notYet("the status shows the brokers %v, want %d", brokers, survivors)
		}
	})
	r.say("try to drain broker %s, and use %s", drain.Broker, s.name)
	expect[v1.DrainBrokerResponse](r, drain, v1.Reason_REASON_INVALID_ARGUMENT)
	number, _ := r.pickShard(s)
	for end := time.Now().Add(drainDelay); time.Now().Before(end); time.Sleep(4 * time.Second) {
		if survivors == minReplicas && r.everyBrokerHoldsAll() {
			r.entry = entry
			r.write(s, number, viaConnect, false)
		}
		r.tryLoneReplica(s, number, r.target.brokers()[entry])
		r.checkReplicaFloor()
	}
	r.entry = entry
	if health := call[v1.GetClusterHealthResponse](r, &v1.GetClusterHealthRequest{}); health.GetHealthyShards() > 0 || len(health.GetProblems()) == 0 {
		fail("with %d brokers, the status is {%v}, want a problem and no healthy shard", survivors, health)
	}
	r.say("undo the drain, and start the brokers")
	call[v1.DrainBrokerResponse](r, &v1.DrainBrokerRequest{Broker: drain.Broker, Undo: true})
	r.target.start()
	r.checkHealth()
}

// tryLoneReplica asks for a shard's only replica to be on one broker. That wakes the shard if it can be woken.
func (r *run) tryLoneReplica(s *stream, number uint32, b broker) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	request := &v1.MoveShardRequest{Stream: s.name, Shard: number, Brokers: []string{b.id}}
	if _, err := attempt[v1.MoveShardResponse](ctx, r, b, request); err == nil {
		fail("the move {%v} leaves one replica", request)
	}
}

// moveToSpareBroker moves a replica to a broker that has none of its shard.
func (r *run) moveToSpareBroker(s *stream, number uint32) {
	r.say("move a replica of shard %d of %s to another broker", number, s.name)
	within(patience, func() { // The controller may be changing the replicas too.
		var holders, spare []string
		for _, m := range r.describeShard(s, number).GetMembers() {
			holders = append(holders, m.GetBroker())
		}
		for _, b := range r.target.brokers() {
			if !slices.Contains(holders, b.id) {
				spare = append(spare, b.id)
			}
		}
		request := &v1.MoveShardRequest{Stream: s.name, Shard: number, Brokers: spare[:min(3, len(spare))]}
		if len(holders) > 0 { // Otherwise the request wakes the shard, and may be refused.
			r.random.Shuffle(len(holders), func(i, j int) { holders[i], holders[j] = holders[j], holders[i] })
			request.Brokers = append(holders[:minReplicas], oneOf(r, spare...))
		}
		if _, reason := try[v1.MoveShardResponse](r, request, v1.Reason_REASON_INVALID_ARGUMENT); reason != accepted {
			notYet("the move {%v} is refused", request)
		}
	})
}

// Rows: D14
func TestDrainsAndOutagesLeaveAMajorityOfReplicas(t *testing.T) {
	for _, seed := range []uint64{1, 3} { // These have three and five brokers.
		mustPass(t, history{seed: seed, steps: []step{{func(r *run) {
			r.ensureNamespace("default")
			s := r.createIn("default", false)
			r.write(s, 0, viaConnect, false)
			r.moveShard()
			r.drainWithSurvivors(s, 2, true)
			r.drainWithSurvivors(s, 2, false)
			r.drainWithSurvivors(s, 1, false)
		}, seed}}})
	}
}
