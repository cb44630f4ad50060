package model

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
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
	passing bool // It may pass with time.
}

// fail reports a wrong answer.
func fail(format string, args ...any) { panic(&failure{format, fmt.Sprintf(format, args...), false}) }

// notYet reports that something is unavailable, or that work in the background has not finished.
func notYet(format string, args ...any) { panic(&failure{format, fmt.Sprintf(format, args...), true}) }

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

// within repeats a check while it ends in notYet, for at most limit. Any other failure ends it at once.
func within(limit time.Duration, check func()) {
	for began := time.Now(); ; time.Sleep(20*time.Millisecond + time.Since(began)/5) {
		f := catch(check)
		if f == nil {
			return
		}
		if !f.passing || time.Since(began) > limit {
			f.passing = false
			panic(f)
		}
	}
}

// lasts watches something until it ends, which must happen between two times.
func lasts(what string, earliest, latest time.Time, holds func() bool) {
	for asked := time.Now(); holds(); asked = time.Now() {
		if asked.After(latest) {
			fail(what+" has not ended %v after its time", asked.Sub(earliest))
		}
		time.Sleep(50*time.Millisecond + time.Until(earliest).Abs()/2)
	}
	if early := time.Until(earliest); early > time.Millisecond { // Some times are stored in milliseconds.
		fail(what+" has ended %v early", early)
	}
}

// outcome is the result of a history.
type outcome struct {
	failure *failure
	log     []string        // What was done, for people.
	steps   []step          // Those that did something.
	called  map[string]bool // The types of the requests that were answered, and the situations that were reached.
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
	conditions
	target target
	random *rand.Rand // Of the current step.

	writes    map[string]*write // By the values of their records.
	snapshots map[string]*model
	deleted   map[string][]*stream // The earlier incarnations of each name.
	deletedAt map[string]time.Time // Of each name's last delete.
	restored  bool                 // The bucket has had an earlier cluster.
	rewound   bool                 // A restore to a snapshot has discarded streams.
	inherited bool                 // The operator has said that the earlier cluster is gone.
	flipped   bool                 // A pack has been damaged, and may still be in the bucket.
	rewinds   []time.Time          // See beginEra.
	fault     *fault               // The one in progress, or nil.
	touched   *stream              // The one that the current step has picked.
	serial    *atomic.Int64        // The clients of a burst share it.

	purges    map[string][]purge // By the name of the stream.
	cancelled map[sourceOffset]cancellation

	branches map[shardKey]map[uint64]*branch // By lineage.
	aside    bool                            // The history does not continue with this cluster, so no other learns of its lineages.

	procedures map[string]string
	entry      int           // The broker that gets the next call.
	token      string        // If it is set, Connect calls present it.
	timeout    time.Duration // Of a call's first attempt.
	attempts   int           // Of the last call.
	uncertain  bool          // An attempt of the last call ended with an unknown outcome.
}

// play runs a history on a cluster that start creates.
func play(h history, c conditions, start func() target) *outcome {
	r := &run{
		model: newModel(), outcome: &outcome{called: map[string]bool{}}, conditions: c, writes: map[string]*write{},
		snapshots: map[string]*model{}, deleted: map[string][]*stream{}, deletedAt: map[string]time.Time{},
		purges: map[string][]purge{}, cancelled: map[sourceOffset]cancellation{},
		procedures: procedures(), serial: new(atomic.Int64), timeout: attemptLimit, branches: map[shardKey]map[uint64]*branch{},
	}
	r.failure = catch(func() {
		r.say("start with %s", c.describeConditions())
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
	if r.failure != nil && r.target != nil {
		catch(r.sayStatus)
	}
	return r.outcome
}

// take runs a step, and reports whether it did anything.
func (r *run) take(s step) bool {
	before := len(r.log)
	r.random, r.touched = rand.New(rand.NewPCG(s.seed, 0)), nil
	r.entry = r.anyBroker()
	check, heal := r.oneIn(3), r.oneIn(5)
	s.do(r)
	if len(r.log) == before {
		return false
	}
	r.checkReplicaFloor()
	// A check wakes shards and fills caches, so most steps go without one.
	if s := r.touched; check && s != nil && r.streams[s.name] == s {
		if r.fault == nil && r.oneIn(4) {
			r.disturb(s)
		}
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

// pick returns a stream that fits and is no feed, or nil.
func (r *run) pick(fits func(*stream) bool) *stream {
	return r.pickAny(func(s *stream) bool { return !isFeed(s) && fits(s) })
}

func (r *run) pickAny(fits func(*stream) bool) *stream {
	names := slices.DeleteFunc(sortedKeys(r.streams), func(name string) bool { return !fits(r.streams[name]) })
	r.touched = r.streams[r.choose(names)]
	return r.touched
}

func anyStream(*stream) bool  { return true }
func isTable(s *stream) bool  { return s.table }
func isLog(s *stream) bool    { return !s.table && !isFeed(s) }
func isOpen(s *stream) bool   { return isLog(s) && !s.closed }
func isFeed(s *stream) bool   { return s.feed != nil }
func hasPush(s *stream) bool  { return s.push.path != "" }
func hasQueue(s *stream) bool { return len(s.queues) > 0 }

// isUnfenced reports whether every shard takes appends without a fence token.
func isUnfenced(s *stream) bool {
	return isOpen(s) && !slices.ContainsFunc(s.shards, func(sh *shard) bool { return sh.strict })
}

// pickShard prefers the first shards, so that the others are often empty or idle.
func (r *run) pickShard(s *stream) (uint32, *shard) {
	last := uint64(len(s.shards) - 1)
	number := min(r.between(0, last), r.between(0, last))
	return uint32(number), s.shards[number]
}

// unique returns a text that the history has not used.
func (r *run) unique(prefix string) string {
	return fmt.Sprint(prefix, r.serial.Add(1))
}

// serialOf returns the serial number of a value, or 0 if it has none.
func serialOf(value string) (serial int64) {
	if digits, ok := strings.CutPrefix(value, marker); ok {
		serial, _ = strconv.ParseInt(digits, 10, 64)
	}
	return serial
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
