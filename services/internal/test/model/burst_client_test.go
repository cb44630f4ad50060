package model

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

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

// fork returns a copy of the run for another goroutine.
func (r *run) fork(entry int) *run {
	own := *r
	own.outcome, own.random = &outcome{called: map[string]bool{}}, rand.New(rand.NewPCG(r.random.Uint64(), 0))
	own.entry = entry
	return &own
}

func (b *burst) newClient(r *run) *client {
	c := &client{run: r.fork(len(b.clients)), b: b, id: len(b.clients), producers: map[place]*write{}}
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

// hedged makes a call that is safe to repeat. Sometimes it makes it through two brokers at once, which must give the same answer.
func hedged[T comparable](c *client, call func(*run) T) T {
	if !c.oneIn(4) {
		return call(c.run)
	}
	other := &client{run: c.fork(c.entry + 1)}
	var second T
	var running sync.WaitGroup
	defer running.Wait()
	other.start(&running, func() { second = call(other.run) })
	first := call(c.run)
	running.Wait()
	if other.failure != nil {
		panic(other.failure)
	}
	if first != second {
		fail("a request that is sent twice at once gets the answers %v and %v", first, second)
	}
	return first
}

func (c *client) pickPlace() place { return oneOf(c.run, *c.b.places.Load()...) }
