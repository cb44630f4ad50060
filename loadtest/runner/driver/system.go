package driver

import (
	"context"
	"time"

	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Target is a running system that load can be put on. It is safe for concurrent use.
type Target interface {
	// Describe says what it is, for the report.
	Describe() Description
	// Connect opens a connection. ctx bounds the opening only.
	Connect(ctx context.Context) (Client, error)
}

// Description tells a reader of a report what was measured.
type Description struct {
	Name     string            `json:"name"`
	Version  string            `json:"version,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
}

// System is a [Target] whose servers were started on this machine for the run.
type System interface {
	Target
	// Processes lists the nodes, in order, and then what else they need, as it is now.
	Processes() []Process
	// Kill ends a node, counted from 0, with SIGKILL and waits until it is gone.
	Kill(node int) error
	// Restart starts a killed node on its data, and waits until it answers.
	Restart(ctx context.Context, node int) error
	// Close ends every process and removes their data.
	Close() error
}

// Process is one process under test.
type Process struct {
	Name string // the same after a restart
	PID  int    // 0 while it is down, and for an object store that is only a directory
	Dir  string // where its data lies
}

// Meter is a [Target] whose servers count what cannot be seen from outside.
type Meter interface {
	// Counters asks the servers, and leaves out those that don't answer before ctx ends. The
	// keys are names of processes.
	Counters(ctx context.Context) map[string]Counters
}

// Counters are what a server says of itself, since it started.
type Counters struct {
	Started time.Time // tells one life of a process from the next

	Fsyncs        uint64
	StoreRequests uint64 // to the object store
	StoreRead     uint64 // bytes
	StoreWritten  uint64 // bytes

	// Used only for servers that are no process of a System:
	CPU    time.Duration
	Memory uint64 // resident bytes
}

// Injector is a [Target] that can suffer the faults of a workload.
type Injector interface {
	// Inject begins a fault now, and returns when it is over and undone.
	Inject(ctx context.Context, f workload.Fault) error
}
