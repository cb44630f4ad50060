package model

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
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
	trims                   bool
	calm                    bool // No broker fails or restarts.

	clock   atomic.Int64
	over    atomic.Bool
	clients []*client
	running sync.WaitGroup
}

func (b *burst) now() moment { return moment(b.clock.Add(1)) }

// timed returns the span of a call.
func (b *burst) timed(call func()) span {
	called := b.now()
	call()
	return span{called, b.now()}
}

// burst runs a burst. If that has taken a snapshot, it often restores it and goes on with another.
func (r *run) burst() {
	for range 2 {
		id := r.runBurst()
		if id == "" || r.oneIn(3) {
			return
		}
		r.restoreTo(id)
	}
}

// runBurst returns the id of a snapshot that was taken beside the clients, or "".
func (r *run) runBurst() string {
	b := r.prepareBurst()
	if b == nil {
		return ""
	}
	faults, rolling := oneOf(r, 0, 0, 1, 2), r.oneIn(5)
	b.calm = faults == 0 && !rolling
	task, workers, actions := oneOf(r, "snapshot", "snapshot", "trim", "growth", "snapshot, trim and growth"), r.between(4, 8), r.mixActions()
	b.trims = strings.Contains(task, "trim")
	network, disk := oneOf[time.Duration](r, 0, 1, 5, 15)*time.Millisecond, oneOf[time.Duration](r, 0, 2, 20)*time.Millisecond
	r.say("run %d clients on %v and %v beside a %s; the network takes %v and a sync %v", workers, b.logs, b.table, task, network, disk)
	for range workers {
		b.newClient(r).initializeTransactions()
	}
	r.target.delay(network, disk)
	for _, c := range b.clients {
		c.start(&b.running, func() { c.act(actions) })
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
	s, q := b.logs[0], &queue{maxAttempts: 3, ordered: r.oneIn(2)}
	if s.queues[b.queue] != nil {
		r.dropQueue(s, b.queue)
	}
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{
		Stream: s.name, Group: b.queue, Settings: &v1.QueueSettings{MaxAttempts: q.maxAttempts, Lease: durationpb.New(time.Hour), Ordered: &q.ordered},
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
	r.add(s)
	return s
}

// causeFaults lets some faults overlap, and may then restart each broker in turn.
func (r *run) causeFaults(count int, rolling bool) {
	var ends []func()
	first := r.random.IntN(3)
	kinds := []string{"kill", "cut the power of", "pause", "isolate", "isolate", "bucket", "catalog"}
	if count == 1 { // With a second fault, these may rightly fail or leave a shard offline.
		kinds = append(kinds, "stop", "replace the disk of", "blackout", "blackout")
	}
	for i := range count {
		r.pauseUpTo(2 * time.Second)
		switch kind := oneOf(r, kinds...); kind {
		case "bucket":
			r.say("the bucket becomes unreachable")
			ends = append(ends, r.target.bucketOutage())
		case "catalog":
			r.say("the catalog becomes unreachable")
			ends = append(ends, r.target.catalogOutage())
		case "blackout":
			r.say("cut the power of all brokers")
			r.target.blackout(r.random.Uint64())
		case "pause", "isolate":
			ends = append(ends, r.hurt((first+i)%3, kind))
		default:
			r.hurt((first+i)%3, kind)
		}
	}
	if count > 0 {
		r.pauseUpTo(10 * time.Second)
		r.say("end the faults")
	}
	for _, end := range ends {
		end()
	}
	r.target.start()
	for i := 0; rolling && i < 3; i++ {
		r.checkHealth()
		r.pauseUpTo(time.Second)
		r.hurt(i, "stop")()
	}
	time.Sleep(2 * time.Second)
}

func (r *run) pauseUpTo(limit time.Duration) {
	time.Sleep(time.Duration(r.random.Int64N(int64(limit))).Round(time.Millisecond))
}

// client is one goroutine of a burst. It may read the model, but not change it.
type client struct {
	*run
	observations
	b  *burst
	id int

	producers map[place]*write // The last append to each shard.
	session   *transaction
	member    membership
	watch     watch
}

func (b *burst) newClient(r *run) *client {
	own := *r
	own.outcome, own.random = &outcome{called: map[string]bool{}}, rand.New(rand.NewPCG(r.random.Uint64(), 0))
	own.entry = len(b.clients)
	c := &client{run: &own, b: b, id: len(b.clients), producers: map[place]*write{}}
	b.clients = append(b.clients, c)
	return c
}

func (c *client) start(group *sync.WaitGroup, work func()) {
	group.Go(func() { c.failure = catch(work) })
}

// mixActions returns what the clients of a burst do. Frequent actions appear several times.
func (r *run) mixActions() (actions []func(*client)) {
	for _, set := range [][]func(*client){
		{(*client).produce, (*client).produce, (*client).appendOnce, (*client).readPage},
		{(*client).runTransaction, (*client).runTransaction, (*client).produceToArchive},
		{(*client).useTable, (*client).useTable},
		{(*client).takePart, (*client).takePart, (*client).movePosition},
		{(*client).runJobs, (*client).runJobs},
	} {
		actions = append(actions, slices.Repeat(set, oneOf(r, 1, 1, 5))...)
	}
	return actions
}

// act works until the burst is over. The pauses grow, so that a long burst does not cost much more.
func (c *client) act(actions []func(*client)) {
	c.timeout = oneOf(c.run, time.Second, 3*time.Second, attemptLimit)
	for done := time.Duration(0); !c.b.over.Load(); done++ {
		if c.oneIn(4) {
			c.entry++
		}
		oneOf(c.run, actions...)(c)
		c.pauseUpTo(100*time.Millisecond + done*done*time.Millisecond)
	}
}

func (c *client) pickPlace() place { return oneOf(c.run, *c.b.places.Load()...) }
