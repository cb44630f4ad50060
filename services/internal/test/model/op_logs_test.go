package model

import "slices"

// restoreWithLogs kills all brokers while they have unarchived changes. A restore with their logs must have all of those.
func (r *run) restoreWithLogs() {
	s := r.pick(isUnfenced)
	m, inMemory := r.target.(memory)
	if s == nil || !inMemory {
		return
	}
	r.uncheckedSnapshot(false) // Only a snapshot has the streams without records or settings.
	r.awaitDeletes()
	lagging := r.anyBroker()
	if r.oneIn(3) {
		r.fault = &fault{broker: lagging, end: r.hurt(lagging, "kill")}
	}
	transact := func() { r.transactIn(s) }
	for range 5 {
		oneOf(r, r.appendRecords, r.appendJobs, r.work, r.commitPosition, r.writeKey, r.trimShard, r.fenceShard, r.closeStream, transact, transact)()
	}
	o := restoration{into: r.oneIn(3)}
	for i := range r.target.brokers() {
		o.logs = append(o.logs, i)
	}
	number, _ := r.pickShard(s)
	r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
	r.keepCursors(s)
	if !r.oneIn(3) && r.everyBrokerHoldsAll() && m.replicasAgree() { // A record that only one of two logs has may be exported instead.
		o.logs = slices.Delete(o.logs, lagging, lagging+1)
	}
	r.fault = nil
	r.target.destroy()
	if r.oneIn(3) {
		r.say("run varve restore without --logs, and do not start that cluster")
		_, _, err := m.tryRestore(restoration{})
		must(err)
	}
	r.replaceCluster(o)
	r.checkAll()
}
