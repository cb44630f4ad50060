package usage

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// state is what a process has taken since it started. One that is down has no memory.
type state struct {
	life   int64 // differs after a restart
	cpu    float64
	memory uint64
	disk   *Disk // nil if it cannot be seen

	anonymous uint64 // of memory; 0 if it cannot be seen
}

// track adds up the samples of a process. The first is what the others count from; after a
// restart they count from zero.
type track struct {
	Process
	last     *state
	counters *driver.Counters
	fsyncs   fsyncs

	alive, memory uint64 // the number of samples that found it running, and their sum

	plotted    time.Duration // when the last of Samples was taken
	plottedCPU float64
}

// shortest is the least time over which the kernel's ticks of 10 ms give a rate.
const shortest = 100 * time.Millisecond

func (t *track) observe(at time.Duration, now state) {
	if t.last == nil {
		t.last, t.plotted = &now, at
	}
	if now.memory > 0 {
		t.advance(&now)
	}
	if took := at - t.plotted; took >= shortest && t.alive > 0 {
		t.Samples = append(t.Samples, Sample{at.Seconds(), (t.CPUSeconds - t.plottedCPU) / took.Seconds(), now.memory})
		t.plotted, t.plottedCPU = at, t.CPUSeconds
	}
}

func (t *track) advance(now *state) {
	was := t.last
	if t.last = now; was.life != now.life {
		was = &state{disk: &Disk{}}
	}
	t.CPUSeconds += now.cpu - was.cpu
	t.alive, t.memory = t.alive+1, t.memory+now.memory
	t.MeanMemory, t.PeakMemory = t.memory/t.alive, max(t.PeakMemory, now.memory)
	t.PeakAnonymous = max(t.PeakAnonymous, now.anonymous)
	if now.disk != nil && was.disk != nil {
		t.Disk = cmp.Or(t.Disk, &Disk{})
		t.Disk.Read += now.disk.Read - was.disk.Read
		t.Disk.Written += now.disk.Written - was.disk.Written
	}
}

func (t *track) count(now driver.Counters) {
	was := t.counters
	if t.counters = &now; was == nil {
		return
	}
	if !was.Started.Equal(now.Started) {
		was = &driver.Counters{}
	}
	t.Counted = cmp.Or(t.Counted, &Counted{})
	t.Counted.Fsyncs += now.Fsyncs - was.Fsyncs
	t.Counted.StoreRequests += now.StoreRequests - was.StoreRequests
	t.Counted.StoreRead += now.StoreRead - was.StoreRead
	t.Counted.StoreWritten += now.StoreWritten - was.StoreWritten
}
