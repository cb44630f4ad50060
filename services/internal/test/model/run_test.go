package model

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// patience bounds each wait. Only a failing history reaches it.
const patience = 2 * time.Minute

// marker begins every value, so that records can be found in the bucket's objects.
const marker = "rec-"

// A failure ends a history. It is thrown as a panic.
type failure struct {
	kind    string // The message's format. A shortened history must fail with the same kind.
	message string
}

func fail(format string, args ...any) { panic(&failure{format, fmt.Sprintf(format, args...)}) }

func must(err error) {
	if err != nil {
		fail("%v", err)
	}
}

// catch returns the failure with which do ends, or nil.
func catch(do func()) (f *failure) {
	defer func() {
		switch thrown := recover().(type) {
		case nil:
		case *failure:
			f = thrown
		default:
			panic(thrown)
		}
	}()
	do()
	return nil
}

// within repeats a check until it passes, and throws its last failure after limit.
func within(limit time.Duration, check func()) {
	for began := time.Now(); ; time.Sleep(20*time.Millisecond + time.Since(began)/5) {
		f := catch(check)
		if f == nil {
			return
		}
		if time.Since(began) > limit {
			panic(f)
		}
	}
}

// outcome is the result of a history.
type outcome struct {
	failure *failure
	log     []string        // What was done, for people.
	steps   []step          // Those that did something.
	called  map[string]bool // The types of the requests that were answered.
}

func (o *outcome) String() string {
	var text strings.Builder
	for i, line := range o.log {
		fmt.Fprintf(&text, "%4d. %s\n", i+1, line)
	}
	if o.failure != nil {
		text.WriteString("FAILED: " + o.failure.message)
	}
	return text.String()
}

// run is a history in progress.
type run struct {
	*model
	*outcome
	target target
	timers timers
	random *rand.Rand // Of the current step.

	writes    map[string]*write // By the values of their records.
	snapshots map[string]*model
	deleted   map[string][]*stream // The earlier incarnations of each name.
	deletedAt map[string]time.Time // Of each name's last delete.
	restored  bool                 // The bucket has had an earlier cluster.
	rewound   bool                 // A restore to a snapshot has discarded streams.
	inherited bool                 // The operator has said that the earlier cluster is gone.
	flipped   bool                 // A pack has been damaged, and may still be in the bucket.
	fault     *fault               // The one in progress, or nil.
	touched   *stream              // The one that the current step has picked.
	serial    int

	procedures map[string]string
	entry      int  // The broker that gets the next call.
	uncertain  bool // An attempt of the last call ended with an unknown outcome.
}

// play runs a history on a cluster that start creates.
func play(h history, timers timers, start func() target) *outcome {
	r := &run{
		model: newModel(), outcome: &outcome{called: map[string]bool{}}, timers: timers, writes: map[string]*write{},
		snapshots: map[string]*model{}, deleted: map[string][]*stream{}, deletedAt: map[string]time.Time{},
		procedures: procedures(),
	}
	r.failure = catch(func() {
		r.target = start()
		for _, s := range h.steps {
			r.steps = append(r.steps, s)
			if !r.take(s) {
				r.steps = r.steps[:len(r.steps)-1]
			}
		}
		r.take(step{(*run).finish, h.seed})
	})
	if r.fault != nil {
		catch(r.fault.end) // The first failure is the one to report.
	}
	return r.outcome
}

// take runs a step, and reports whether it did anything.
func (r *run) take(s step) bool {
	before := len(r.log)
	r.random, r.touched = rand.New(rand.NewPCG(s.seed, 0)), nil
	r.entry = r.random.IntN(3)
	check, heal := r.oneIn(3), r.oneIn(5)
	s.do(r)
	if len(r.log) == before {
		return false
	}
	// A check wakes shards and fills caches, so most steps go without one.
	if s := r.touched; check && s != nil && r.streams[s.name] == s {
		r.log[len(r.log)-1] += "; check it"
		r.checkStream(s)
	}
	if heal {
		r.heal()
	}
	return true
}

func (r *run) say(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }

func (r *run) oneIn(n int) bool { return r.random.IntN(n) == 0 }

// between returns a number from low to high, inclusive.
func (r *run) between(low, high uint64) uint64 {
	return low + uint64(r.random.Float64()*float64(high-low+1))
}

func oneOf[T any](r *run, choices ...T) T { return choices[r.between(0, uint64(len(choices)-1))] }

// choose returns one of the names, or "" if there is none. Removing other names does not change the
// choice, so a step keeps its subject in a shortened history.
func (r *run) choose(names []string) (chosen string) {
	salt, best := r.random.Uint64(), uint64(0)
	for _, name := range names {
		hash := fnv.New64()
		_, _ = hash.Write([]byte(name))
		if score := rand.NewPCG(salt, hash.Sum64()).Uint64(); score >= best {
			chosen, best = name, score
		}
	}
	return chosen
}

// pick returns a stream that fits, or nil.
func (r *run) pick(fits func(*stream) bool) *stream {
	names := slices.DeleteFunc(sortedKeys(r.streams), func(name string) bool { return !fits(r.streams[name]) })
	r.touched = r.streams[r.choose(names)]
	return r.touched
}

func anyStream(*stream) bool  { return true }
func isTable(s *stream) bool  { return s.table }
func isLog(s *stream) bool    { return !s.table }
func isOpen(s *stream) bool   { return !s.table && !s.closed }
func hasQueue(s *stream) bool { return len(s.queues) > 0 }

// pickShard prefers the first shards, so that the others are often empty or idle.
func (r *run) pickShard(s *stream) (uint32, *shard) {
	last := uint64(len(s.shards) - 1)
	number := min(r.between(0, last), r.between(0, last))
	return uint32(number), s.shards[number]
}

// unique returns a text that the history has not used.
func (r *run) unique(prefix string) string {
	r.serial++
	return fmt.Sprint(prefix, r.serial)
}

type protocol string

const (
	viaConnect protocol = "Connect"
	viaKafka   protocol = "Kafka"
	viaHTTP    protocol = "HTTP"
)

// via picks Connect or one of the other protocols. Kafka clients see only one namespace.
func (r *run) via(stream string, others ...protocol) protocol {
	p := oneOf(r, append(others, viaConnect)...)
	if p == viaKafka && namespaceOf(stream) != "default" {
		return viaConnect
	}
	return p
}
