package sim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Options say what one run is.
type Options struct {
	Seed  uint64
	Twins replica.Twins
	Log   io.Writer // takes a line an event; nil: none
}

// Report counts what happened in a run.
type Report struct {
	Runs                                   int
	Brokers, Steps, Commits, Acked, Epochs int
	Crashes, Lost, Recreated, Refused      int
	Slept, Moved                           int // times that the stream hibernated, and that members changed
	FollowerReads                          int
}

// Add sums reports.
func (r *Report) Add(o Report) {
	r.Runs += o.Runs
	r.Brokers += o.Brokers
	r.Steps += o.Steps
	r.Commits += o.Commits
	r.Acked += o.Acked
	r.Epochs += o.Epochs
	r.Crashes += o.Crashes
	r.Lost += o.Lost
	r.Recreated += o.Recreated
	r.Refused += o.Refused
	r.Slept += o.Slept
	r.Moved += o.Moved
	r.FollowerReads += o.FollowerReads
}

// Times in microseconds of the virtual clock.
const (
	ms     = 1000
	second = 1000 * ms
	lull   = 5 * second
	chaos  = 6 * second // faults stop then
	begin  = 1_700_000_000 * second
)

// expiry of producers. Clocks jump by up to an hour, which must expire nobody.
const expiry = 30 * time.Minute

// world is one run: everything that happens is an event with a virtual time.
type world struct {
	rnd     *rand.Rand
	log     io.Writer
	twins   replica.Twins
	now     int64 // since the run began
	queue   events
	hosts   []*host
	cat     catalog
	net     network
	clients []*client
	truths  []*truth // one an incarnation, oldest first
	asked   map[uint64]*question
	nextID  uint64
	copies  uint64 // so many may have begun
	mover   *mover
	moves   []*move // of members
	mixture []int   // of mishaps
	pace    int64
	away    bool // the bucket
	healed  bool
	report  Report
}

// violation is a rule that a run saw broken.
type violation struct{ text string }

func (w *world) violation(format string, args ...any) {
	panic(violation{fmt.Sprintf("at %d us: ", w.now) + fmt.Sprintf(format, args...)})
}

// Run makes one run. The error says which rule was broken, or that not all came
// back to order after the faults had stopped.
func Run(o Options) (r Report, err error) {
	w := &world{
		rnd: rand.New(rand.NewPCG(o.Seed, 7)), log: o.Log, twins: o.Twins, asked: map[uint64]*question{},
	}
	defer func() {
		r = w.report
		switch v := recover().(type) {
		case nil:
		case violation:
			err = fmt.Errorf("%s", v.text)
		default:
			err = fmt.Errorf("at %d us: panic: %v\n%s", w.now, v, debug.Stack())
		}
	}()
	w.build()
	w.until(chaos)
	w.heal()
	w.closeShard()
	return w.report, nil
}

// build makes the brokers, the stream, the controllers and the clients.
func (w *world) build() {
	n := 3 + w.rnd.IntN(3)
	w.report.Runs, w.report.Brokers = 1, n
	w.net = newNetwork(w, n)
	periodic := w.rnd.IntN(3) // none, all, or some
	for i := range n {
		h := &host{w: w, id: i, broker: meta.BrokerID(fmt.Sprintf("b%d", i)), periodic: periodic == 1 || periodic == 2 && w.rnd.IntN(2) == 0}
		h.disk.storage = w.storage()
		h.heard, h.met, h.latest = make([]uint64, n), make([]meta.Member, n), make([]uint64, n)
		w.hosts = append(w.hosts, h)
	}
	w.cat = catalog{w: w, size: 3, starts: map[meta.StorageID]uint64{}}
	if n == 5 && w.rnd.IntN(2) == 0 {
		w.cat.size = 5
	}
	for _, h := range w.hosts {
		h.start()
	}
	w.after(5*ms, w.cat.create)
	for range 2 {
		c := &controller{w: w}
		w.after(w.between(20*ms, 60*ms), c.act)
	}
	for i := range 3 {
		c := &client{w: w, id: int64(i)}
		w.clients = append(w.clients, c)
		w.after(w.between(20*ms, 60*ms), c.act)
	}
	if w.rnd.IntN(4) > 0 {
		m := &mover{w: w, pause: []int64{50 * ms, 300 * ms, 1200 * ms}[w.rnd.IntN(3)], least: 1 + w.rnd.IntN(3)}
		w.mover = m
		w.after(w.between(20*ms, 200*ms), m.often)
	}
	w.mix()
	w.after(w.between(50*ms, 200*ms), w.mishap)
}

func (w *world) until(end int64) {
	for {
		e, ok := w.queue.next(end)
		if !ok {
			w.now = end
			return
		}
		w.now = e.at
		w.report.Steps++
		if e.host == nil || e.host.life == e.life {
			e.do()
		}
	}
}

func (w *world) after(delay int64, do func()) { w.queue.add(event{at: w.now + delay, do: do}) }

// between is a random duration.
func (w *world) between(least, most int64) int64 { return least + w.rnd.Int64N(most-least+1) }

// one reports true once in n times.
func (w *world) one(n int) bool { return w.rnd.IntN(n) == 0 }

func (w *world) note(format string, args ...any) {
	if w.log != nil {
		fmt.Fprintf(w.log, "%9d "+format+"\n", append([]any{w.now}, args...)...)
	}
}

// quiet reports whether nothing new is to be written any more.
func (w *world) quiet() bool {
	return !slices.ContainsFunc(w.clients, func(c *client) bool { return !c.stop || len(c.open) > 0 })
}

func describe(s *replica.Status) string {
	return fmt.Sprintf("%s epoch %d promise %d log %d to %d commit %d droppable %d stranger %v waiting %q",
		s.Role, s.Epoch, s.Promise, s.Start, s.Last, s.Commit, s.Droppable, s.Stranger, s.Waiting)
}

func (w *world) storage() (s meta.StorageID) {
	for i := range s {
		s[i] = byte(w.rnd.Uint32())
	}
	return s
}
