package usage

import (
	"cmp"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// fsyncs has the kernel count for a process, through its restarts.
type fsyncs struct {
	pid     int
	counter fsyncCounter // of all its lives
	err     error
}

func (f *fsyncs) follow(p driver.Process) {
	if p.PID == 0 || p.PID == f.pid || f.err != nil {
		return
	}
	more, err := countFsyncs(p.PID, p.Dir)
	f.pid, f.counter, f.err = p.PID, append(f.counter, more...), err
}

// stop returns the count, or why there is none; neither if no process was seen.
func (f *fsyncs) stop() (count *uint64, why string) {
	defer f.counter.close()
	n, err := f.counter.read()
	if err := cmp.Or(f.err, err); err != nil {
		return nil, err.Error()
	} else if f.pid == 0 {
		return nil, ""
	}
	return &n, ""
}
