package model

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// A moment orders the events of a burst. It is a count, because much happens in one instant of simulated time.
type moment = time.Duration

// never is when a call without an answer returns. It may take effect at any later moment, or not at all.
const never moment = math.MaxInt64

// span is when a call can have taken effect.
type span struct{ called, returned moment }

func (s span) before(other span) bool { return s.returned < other.called }

// place is a shard of a stream.
type place struct {
	s      *stream
	number uint32
}

// A burst is a step in which several clients work at once. Each records what it sees, and the model stays
// unchanged meanwhile. Afterwards the cluster's state must agree with all observations, and becomes the model.
type burst struct {
	logs   []*stream // The first has the queue and the members.
	table  *stream   // It may be nil.
	places atomic.Pointer[[]place]

	queue, members, readers string // The names of a queue, a group with members, and one without.
	crowded                 bool   // Many snapshots, commits and uploads overlap.
	trims                   bool
	calm                    bool // No broker fails or restarts.

	clock   atomic.Int64
	over    atomic.Bool
	clients []*client
	running sync.WaitGroup
	verdict *verdict // It is set when the clients have ended.
}

func (b *burst) now() moment { return moment(b.clock.Add(1)) }

// timed returns the span of a call.
func (b *burst) timed(call func()) span {
	called := b.now()
	call()
	return span{called, b.now()}
}

// burst runs a burst. If that has taken a snapshot, it undeletes a stream from it, or restores it and goes on with another.
func (r *run) burst() {
	for round := range 2 {
		b := r.prepareBurst()
		if b == nil {
			return
		}
		b.crowded = round > 0 && !r.oneIn(4)
		s, id := b.logs[0], r.runBurst(b)
		if id == "" {
			return
		}
		if r.oneIn(3) {
			r.undeleteFrom(id, r.snapshots[id].streams[s.name])
			return
		}
		r.restoreTo(id)
	}
}

// runBurst returns the id of a snapshot that was taken beside the clients, or "".
func (r *run) runBurst(b *burst) string {
	faults, rolling, workers := oneOf(r, 0, 1, 1, 2, 2), r.oneIn(5), r.between(4, 8)
	task, actions := oneOf(r, "snapshot", "snapshot", "trim", "growth", "snapshot, trim and growth"), r.mixActions()
	network, disk := oneOf[time.Duration](r, 0, 1, 5, 15)*time.Millisecond, oneOf[time.Duration](r, 0, 2, 20)*time.Millisecond
	if b.crowded {
		faults, rolling, task, network, disk = 0, false, "series of snapshots", time.Millisecond, 60*time.Millisecond
		actions = append(actions, slices.Repeat([]func(*client){(*client).runTransaction}, len(actions))...)
	}
	b.calm, b.trims = faults == 0 && !rolling, strings.Contains(task, "trim")
	if faults != 1 && !b.calm && r.oneIn(2) { // A drain may leave two replicas, too few for the loss of a disk.
		task += ", and a drain"
	}
	r.say("run %d clients on %v and %v beside a %s; the network takes %v and a sync %v", workers, b.logs, b.table, task, network, disk)
	for range workers {
		b.newClient(r).initializeTransactions()
	}
	r.target.delay(network, disk)
	for _, c := range b.clients {
		c.start(&b.running, func() { c.act(actions) })
	}
	for _, p := range *b.places.Load() {
		if b.crowded {
			c := b.newClient(r)
			c.start(&b.running, func() { c.keepUploading(p) })
		}
	}
	follower, watcher := b.newClient(r), b.newClient(r)
	follower.start(&b.running, follower.followLog)
	watcher.start(&b.running, watcher.watchTable)
	operators := b.startOperators(r, task)
	failed := catch(func() { r.causeFaults(faults, rolling) })
	operators.Wait()
	b.over.Store(true)
	b.running.Wait()
	r.target.delay(0, 0)
	for _, c := range b.clients {
		failed = cmp.Or(failed, c.failure)
		maps.Copy(r.called, c.called)
		r.log = append(r.log, c.log...)
	}
	if failed != nil {
		panic(failed)
	}
	r.say("check what the clients have seen")
	r.checkHealth()
	time.Sleep(time.Second) // Requests that a fault has held back arrive.
	if strings.Contains(task, "drain") {
		r.undoDrains()
	}
	for _, c := range b.clients {
		c.leaveForGood()
	}
	id := b.judge(r)
	watcher.checkWatch(r)
	return id
}

// prepareBurst chooses the streams, and creates them if necessary. It returns nil if it cannot.
func (r *run) prepareBurst() *burst {
	r.heal()
	namespace := r.pickNamespace()
	r.ensureNamespace(namespace)
	b := &burst{queue: "burst", members: r.unique("members-"), readers: r.unique("readers-")}
	obtain := func(table bool, fits func(*stream) bool) *stream {
		s := r.pick(func(s *stream) bool { return s.namespace() == namespace && fits(s) && !slices.Contains(b.logs, s) })
		if s == nil && len(b.logs) == 0 || s == nil && table {
			return r.createIn(namespace, table)
		}
		return s
	}
	var places []place
	for range r.between(1, 2) {
		if s := obtain(false, isUnfenced); s != nil {
			b.logs = append(b.logs, s)
			for number := range min(len(s.shards), 2) {
				places = append(places, place{s, uint32(number)})
			}
		}
	}
	if len(b.logs) == 0 {
		return nil
	}
	b.places.Store(&places)
	b.table = obtain(true, func(s *stream) bool { return s.table && !s.closed })
	if b.table != nil {
		r.awaitKeyExpiry(b.table)
	}
	s, q := b.logs[0], &queue{maxAttempts: 3, ordered: r.oneIn(2), ids: new(jobIDs)}
	if s.queues[b.queue] != nil {
		r.dropQueue(s, b.queue)
	}
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{
		Stream: s.name, Group: b.queue, Settings: &v1.QueueSettings{MaxAttempts: q.maxAttempts, Lease: durationpb.New(time.Hour), Ordered: &q.ordered, OutageGrace: noGrace},
	})
	s.queues[b.queue] = q
	for _, at := range r.deletedAt {
		time.Sleep(time.Until(at.Add(staleReads)))
	}
	return b
}

// createIn creates a stream with a new name, unless the namespace is full.
func (r *run) createIn(namespace string, table bool) *stream {
	if r.full(namespace) {
		return nil
	}
	s := newStream(r.unique(namespace+"/busy-"), oneOf(r, 1, 2))
	s.table = table
	r.say("create %v", s)
	call[v1.CreateStreamResponse](r, r.creation(s))
	r.addNew(s)
	return s
}
