package workload

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Kind is what goes wrong.
type Kind string

// The kinds of faults.
const (
	Kill         Kind = "kill"          // SIGKILL; started again afterwards
	Pause        Kind = "pause"         // SIGSTOP; SIGCONT afterwards
	Partition    Kind = "partition"     // nothing passes between the nodes and the others
	PowerLoss    Kind = "power-loss"    // killed, and what was not synced is lost or torn
	DiskFull     Kind = "disk-full"     // writes that need room fail
	ClockJump    Kind = "clock-jump"    // the wall clock is ahead, or behind
	StoreSlow    Kind = "store-slow"    // every request to the object store is delayed
	StoreFailing Kind = "store-failing" // a share of them is answered with 503
	StoreGone    Kind = "store-gone"    // the object store is killed
)

// OfStore reports whether it hits the object store, and no node.
func (k Kind) OfStore() bool { return k == StoreSlow || k == StoreFailing || k == StoreGone }

// Fault is something that goes wrong for a while.
type Fault struct {
	Kind  Kind          `yaml:"kind"`
	At    time.Duration `yaml:"at"`                   // after the warm-up
	For   time.Duration `yaml:"for"`                  // until it is undone
	Nodes []int         `yaml:"nodes,omitempty,flow"` // counted from 1; default all
	By    time.Duration `yaml:"by,omitempty"`         // the jump of ClockJump, the delay of StoreSlow
	Share float64       `yaml:"share,omitempty"`      // of requests that StoreFailing fails, up to 1 (default)
}

func (f Fault) String() string {
	s := string(f.Kind)
	if f.By != 0 {
		s += " by " + f.By.String()
	}
	for i, n := range f.Nodes {
		if i == 0 {
			s += fmt.Sprintf(" of node %d", n)
		} else {
			s += fmt.Sprintf("+%d", n)
		}
	}
	return s
}

// Has reports whether the workload has a fault of one of these kinds.
func (w *Workload) Has(kinds ...Kind) bool {
	return slices.ContainsFunc(w.Faults, func(f Fault) bool { return slices.Contains(kinds, f.Kind) })
}

func (f *Fault) resolve(w *Workload) error {
	if err := oneOf("kind", f.Kind, Kill, Pause, Partition, PowerLoss, DiskFull, ClockJump, StoreSlow, StoreFailing, StoreGone); err != nil {
		return err
	}
	f.Nodes = slices.Compact(slices.Sorted(slices.Values(f.Nodes)))
	if len(f.Nodes) == 0 && !f.Kind.OfStore() {
		for n := range w.Cluster.Nodes {
			f.Nodes = append(f.Nodes, n+1)
		}
	}
	if f.Kind == StoreFailing && f.Share == 0 {
		f.Share = 1
	}
	switch {
	case f.At < 0 || f.For <= 0 || f.For > w.Duration-f.At:
		return fmt.Errorf("at %s for %s: want a stretch of time within the duration, %s", f.At, f.For, w.Duration)
	case f.Kind.OfStore() && len(f.Nodes) > 0:
		return fmt.Errorf("%s hits the object store: leave nodes out", f.Kind)
	case f.Kind.OfStore() && w.Cluster.Store != "minio":
		return fmt.Errorf("%s needs a server as the object store: set cluster.store to minio", f.Kind)
	case len(f.Nodes) > 0 && (f.Nodes[0] < 1 || slices.Max(f.Nodes) > w.Cluster.Nodes):
		return fmt.Errorf("nodes are %v: want 1 to %d, or more cluster.nodes", f.Nodes, w.Cluster.Nodes)
	case f.Kind == Partition && len(f.Nodes) == w.Cluster.Nodes:
		return errors.New("a partition has two sides: name the nodes of one of them")
	case (f.By != 0) != (f.Kind == ClockJump || f.Kind == StoreSlow), f.Kind == StoreSlow && f.By < 0:
		return fmt.Errorf("by is %s: clock-jump needs a jump, store-slow a delay, and no other kind takes it", f.By)
	case f.Share != 0 && f.Kind != StoreFailing:
		return errors.New("only store-failing takes a share")
	}
	return between("share", f.Share, 0, 1)
}

// Conflicts reports whether two resolved faults hit the same thing: a node, the network or
// the object store. Such faults happen one after the other.
func (f Fault) Conflicts(g Fault) bool {
	if f.Kind == Partition || g.Kind == Partition {
		return f.Kind == g.Kind
	}
	return f.Kind.OfStore() && g.Kind.OfStore() || slices.ContainsFunc(f.Nodes, func(n int) bool { return slices.Contains(g.Nodes, n) })
}
