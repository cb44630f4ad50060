package model

import (
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// loseMajority destroys two disks. The third broker may have missed the last appends.
func (r *run) loseMajority() {
	s := r.pick(isUnfenced)
	m, inMemory := r.target.(memory) // Processes would lose their catalog too.
	if s == nil || !inMemory || !r.everyBrokerHoldsAll() {
		return
	}
	r.heal()
	number, sh := r.pickShard(s)
	r.write(s, number, viaConnect, false)
	var open *transaction
	if r.oneIn(4) {
		open = r.beginIn(s)
	}
	if !m.replicasAgree() {
		r.uncheckedSnapshot(false) // It archives what the survivor may lack.
	}
	survivor, safe := r.random.IntN(3), s.tails()
	rejoin := func() {}
	if !r.oneIn(4) {
		how := oneOf(r, "kill", "isolate")
		r.fault = &fault{broker: survivor, end: r.hurt(survivor, how)}
		if rejoin = r.fault.end; how == "kill" {
			rejoin = m.c.Nodes[survivor].Start
		}
		if r.oneIn(2) {
			r.write(s, number, viaConnect, true)
			safe[number] = sh.tail()
		}
		for range r.between(1, 3) {
			r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
			r.pauseUpTo(time.Second)
		}
		safe[number] = max(safe[number], r.describeShard(s, number).GetArchive().GetNextOffset())
	}
	r.keepCursors(s)
	r.hurtOthers(survivor, "replace the disk of")
	rejoin()
	r.fault = nil
	r.abandon(survivor, s, safe)
	if open != nil { // Its producer is unknown if the coordinator's shard was abandoned too.
		commit := &v1.EndTransactionRequest{Producer: open.producer, Commit: true}
		if _, reason := try[v1.EndTransactionResponse](r, commit, v1.Reason_REASON_PRODUCER_FENCED, v1.Reason_REASON_NOT_FOUND); reason == accepted {
			fail("a transaction that was open during an abandon commits")
		}
	}
	if r.oneIn(2) {
		r.write(s, number, viaConnect, r.oneIn(2))
	}
	if !r.oneIn(3) {
		r.checkAll()
	}
}

// hurtOthers takes down all brokers but one.
func (r *run) hurtOthers(survivor int, how string) {
	r.hurt((survivor+1)%3, how)
	r.hurt((survivor+2)%3, how)
	r.entry = survivor
}

// abandon does what "varve shard abandon --broker" does for two brokers, and starts them with their new disks.
// Only one stream may lose records, and none below the safe offsets of its shards.
func (r *run) abandon(survivor int, s *stream, safe []uint64) {
	within(patience, func() {
		if brokers := call[v1.ClusterStatusResponse](r, &v1.ClusterStatusRequest{}).GetBrokers(); len(brokers) != 1 {
			notYet("the status shows the brokers %v, want only the survivor", brokers)
		}
	})
	brokers := r.target.brokers()
	request := &v1.ListWaitingShardsRequest{Brokers: []string{brokers[(survivor+1)%3].id, brokers[(survivor+2)%3].id}}
	r.say("abandon the replicas on %v", request.Brokers)
	for _, each := range r.list("") { // The cut may be as low as the end of the archive.
		for number := range uint32(len(each.shards)) {
			archived := r.describeShard(each, number).GetArchive().GetNextOffset()
			for _, b := range r.branches[shardKey{each.fate, number}] {
				b.valid = min(b.valid, int(archived))
			}
		}
	}
	reported := map[uint32]uint64{}
	within(patience, func() {
		waiting := call[v1.ListWaitingShardsResponse](r, request).GetShards()
		for _, w := range waiting {
			if done := r.abandonShard(w); done != nil && w.GetStream() == s.name && w.GetIncarnation() == s.incarnation {
				reported[w.GetShard()] = done.GetNextOffset()
			}
		}
		if len(waiting) > 0 {
			notYet("the shards %v stay offline", waiting)
		}
	})
	r.beginEra()
	r.target.start()
	r.checkHealth()
	for number, tail := range r.observeTails(s, safe) {
		if next, ok := reported[uint32(number)]; ok && next != tail {
			fail("shard %d of %s ends at %d, but its abandon has reported %d", number, s.name, tail, next)
		}
		if tail < s.shards[number].tail() {
			r.say("shard %d of %s has given up %q", number, s.name, s.shards[number].records[tail:])
			r.called[abandonedRecords] = true
		}
		s.truncate(number, tail)
	}
	r.keepCursors(s)
}

// abandonShard returns nil if it is refused, as it is if the shard no longer waits.
func (r *run) abandonShard(w *v1.WaitingShard) *v1.AbandonShardResponse {
	request := &v1.AbandonShardRequest{Stream: w.GetStream(), Incarnation: &w.Incarnation, Shard: w.GetShard()}
	for _, replica := range w.GetMissing() {
		request.Lost = append(request.Lost, replica.GetMember().GetStorage())
	}
	done, reason := try[v1.AbandonShardResponse](r, request,
		v1.Reason_REASON_INVALID_ARGUMENT, v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_STREAM_DELETED, v1.Reason_REASON_CONFLICT)
	if reason == v1.Reason_REASON_CONFLICT { // The coordinator of its transactions may hibernate, and then needs a second broker.
		r.say("start the brokers with their new disks, so that the coordinator can wake")
		r.target.start()
	}
	return done
}

// observeTails returns the tails of a stream that may lack its records from the safe offsets on.
func (r *run) observeTails(s *stream, safe []uint64) (tails []uint64) {
	for number, sh := range s.shards {
		tail := r.ends(s, uint32(number)).GetTail()
		if tail < safe[number] || tail > sh.tail() {
			fail("shard %d of %s ends at %d, want %d to %d", number, s.name, tail, safe[number], sh.tail())
		}
		tails = append(tails, tail)
	}
	return tails
}
