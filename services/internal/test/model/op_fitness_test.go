package model

import (
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// promisedPause is the time after which a broker that half works does no more harm than a dead one.
const promisedPause = 30 * time.Second

// impairBroker lets a broker half work for the next few steps. Some of those expect prompt answers, so it
// waits for the demotion. Bursts cover the time before that.
func (r *run) impairBroker() {
	if r.realTime {
		return
	}
	r.heal()
	i := r.anyBroker()
	f := oneOf(r, nodetest.PartialFaults()...)
	end := r.beginFault(i, f)
	r.fault = &fault{broker: i, mayLead: f.Part == "", end: func() {
		end()
		r.target.start()
	}}
	r.appendRecords()
	time.Sleep(2 * promisedPause) // An idle broker uses the bucket only twice a minute.
}

// impair begins a random partial fault.
func (r *run) impair(broker int) (end func()) {
	return r.beginFault(broker, oneOf(r, nodetest.PartialFaults()...))
}

// beginFault begins a partial fault. A broker that exits because of it is down after its end.
func (r *run) beginFault(broker int, f nodetest.PartialFault) (end func()) {
	n := r.target.(memory).c.Nodes[broker]
	r.say("broker %s gets this fault: %s", n.ID, f.Name)
	heal := r.receiver().duringStall(f.Begin(n))
	return func() {
		heal()
		if n.Running() && n.Broker.Err() != nil {
			_ = n.Wait()
		}
	}
}
