package usage

import (
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Watch samples the processes of a target, and this one.
type Watch struct {
	system driver.System // nil unless its processes are on this machine
	meter  driver.Meter  // nil unless its servers count
	began  time.Time
	cancel context.CancelFunc
	loops  sync.WaitGroup

	mu     sync.Mutex
	own    track
	tracks []*track
}

// Start takes a first sample, and one every so often until Stop. Servers are asked at most
// once a second, as answering costs them something.
func Start(ctx context.Context, target driver.Target, every time.Duration) *Watch {
	w := &Watch{began: time.Now(), own: track{Process: Process{Name: "runner"}}}
	w.system, _ = target.(driver.System)
	w.meter, _ = target.(driver.Meter)
	ctx, w.cancel = context.WithCancel(ctx)
	w.repeat(ctx, every, w.look)
	w.repeat(ctx, max(every, time.Second), func() { w.ask(ctx) })
	return w
}

func (w *Watch) repeat(ctx context.Context, every time.Duration, sample func()) {
	sample()
	w.loops.Go(func() {
		for tick := time.Tick(every); ; sample() {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
	})
}

// Stop takes a last sample, and returns what the target's processes and this one took.
func (w *Watch) Stop(ctx context.Context) (target []Process, own Process) {
	w.cancel()
	w.loops.Wait()
	w.look()
	for _, t := range w.tracks {
		t.Fsyncs, t.NoFsyncs = t.fsyncs.stop()
	}
	w.ask(ctx)
	for _, p := range w.processes() {
		w.track(p.Name).DataBytes = DirBytes(p.Dir)
	}
	for _, t := range w.tracks {
		target = append(target, t.Process)
	}
	w.own.Disk = nil // the kernel adds to it the traffic of every child that has ended
	return target, w.own.Process
}

func (w *Watch) processes() []driver.Process {
	if w.system == nil {
		return nil
	}
	return w.system.Processes()
}

func (w *Watch) track(name string) *track {
	for _, t := range w.tracks {
		if t.Name == name {
			return t
		}
	}
	w.tracks = append(w.tracks, &track{Process: Process{Name: name}})
	return w.tracks[len(w.tracks)-1]
}

// look asks the kernel.
func (w *Watch) look() {
	processes := w.processes()
	w.mu.Lock()
	defer w.mu.Unlock()
	at := time.Since(w.began)
	w.own.observe(at, inspect(os.Getpid()))
	for _, p := range processes {
		t := w.track(p.Name)
		t.fsyncs.follow(p)
		t.observe(at, inspect(p.PID))
	}
}

// ask asks the servers.
func (w *Watch) ask(ctx context.Context) {
	if w.meter == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all := w.meter.Counters(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		t, c := w.track(name), all[name]
		t.count(c)
		if w.system == nil {
			t.observe(time.Since(w.began), state{life: c.Started.UnixNano(), cpu: c.CPU.Seconds(), memory: c.Memory})
		}
	}
}
