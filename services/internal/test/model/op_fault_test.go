package model

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/sdk"
)

// fault is one in progress. Outside a burst there is one at a time, so the cluster must keep serving or recover.
type fault struct {
	broker  int // The one that is hit, or everyBroker.
	end     func()
	mayLead bool // The broker is not demoted for the fault.
}

const everyBroker = -1

// heal ends the fault, and waits until the status is healthy.
func (r *run) heal() {
	if f := r.fault; f != nil {
		r.say("end the fault")
		r.fault = nil
		f.end()
		r.checkHealth()
	}
}

func (r *run) endOutage() {
	if r.fault != nil && r.fault.broker == everyBroker {
		r.heal()
	}
}

// hurtBroker takes a broker away for the next few steps.
func (r *run) hurtBroker() {
	r.heal()
	i := r.anyBroker()
	r.fault = &fault{broker: i, end: r.hurt(i, oneOf(r, "kill", "stop", "cut the power of", "pause", "isolate"))}
}

func (r *run) hurt(broker int, how string) (end func()) {
	r.say("%s broker %s", how, r.target.brokers()[broker].id)
	switch how {
	case "kill":
		r.target.kill(broker)
	case "stop":
		r.target.stop(broker)
	case "pause":
		return r.target.pause(broker)
	case "isolate":
		return r.target.isolate(broker)
	case "replace the disk of":
		r.target.replaceDisk(broker)
	default:
		r.target.cutPower(broker, r.random.Uint64())
	}
	return r.target.start
}

// disturb may make a stream's leaders rebuild their state from a log or the bucket. No client should notice.
func (r *run) disturb(s *stream) {
	switch choice := r.random.IntN(6); {
	case r.realTime: // Each of these takes many seconds.
	case choice == 0:
		r.restartAll()
	case choice == 1:
		r.drainBroker()
	case choice == 2 && r.quickJobs:
		r.awaitHibernation(s)
	}
}

// outage ends on a timer, because the next steps may have to wait for its end.
func (r *run) outage() {
	r.heal()
	what, begin, d := "bucket", r.target.bucketOutage, oneOf(r, 3*time.Second, 15*time.Second)
	if r.oneIn(2) {
		what, begin = "catalog", r.target.catalogOutage
	}
	if r.realTime {
		d /= 3
	}
	r.say("the %s becomes unreachable for %v", what, d)
	end, ended := begin(), make(chan struct{})
	time.AfterFunc(d, func() {
		end()
		close(ended)
	})
	r.fault = &fault{broker: everyBroker, end: func() { <-ended }}
}

// restartEach is a rolling restart.
func (r *run) restartEach() { r.restartEachAfter(oneOf(r, "stop", "stop", "kill")) }

func (r *run) restartGracefully() {
	r.heal()
	r.restartEachAfter("stop")
}

func (r *run) restartEachAfter(how string) {
	for i := range r.target.brokers() {
		r.hurt(i, how)()
		r.checkHealth()
	}
}

func (r *run) restartAll() {
	r.heal()
	how := oneOf(r, "kill", "cut the power of")
	if !r.realTime && r.oneIn(4) {
		oneOf(r, r.offerOlderCatalog, r.offerOlderBucket)()
	}
	r.say("%s all brokers, and start them", how)
	for i := range r.target.brokers() {
		if how == "kill" {
			r.target.kill(i)
		} else {
			r.target.cutPower(i, r.random.Uint64())
		}
	}
	r.target.start()
	r.checkHealth()
}

// produceThroughFault begins a fault while a producer of the SDK has batches in flight.
func (r *run) produceThroughFault() {
	s := r.pick(isOpen)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	if sh.strict {
		return
	}
	r.heal()
	client := r.dialSDK("")
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	values := r.newWrite(number, viaConnect, 8).values
	r.say("produce %v to shard %d of %s with the SDK, during the next step", values, number, s.name)
	producer := client.Producer(s.name, sdk.ProducerOptions{Shard: &number})
	var appends errgroup.Group
	appends.Go(func() error {
		for _, value := range values {
			if _, err := producer.Append(ctx, sdk.Record{Value: []byte(value)}); err != nil {
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
		return producer.Close(ctx)
	})
	time.Sleep(30 * time.Millisecond) // In memory, the fault begins at the same instant as an append.
	oneOf(r, r.hurtBroker, r.hurtBroker, r.restartAll)()
	if err := appends.Wait(); err != nil {
		fail("the producer fails: %v", err)
	}
	s.append(number, values...)
	r.called["v1.AppendSessionRequest"] = true
}

func (r *run) dialSDK(zone string) *sdk.Client {
	var addresses []string
	for _, b := range r.target.brokers() {
		addresses = append(addresses, b.address)
	}
	client, err := sdk.Dial(strings.Join(addresses, ","), sdk.Options{DialContext: r.target.dial, Zone: zone})
	must(err)
	return client
}
