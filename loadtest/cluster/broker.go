package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/server"
)

// Broker is one broker, its disk, and the service manager that starts it again when it
// ends by itself.
//
//	(down) --Start--> alive --Stop, Kill--> (down) --Cut--> (down)
//	                  |   ^
//	       ends by itself, or does not come up
type Broker struct {
	Disk    *disk.Disk     // nil on a real one
	Options server.Options // how it is run
	Kafka   string         // The address for Kafka clients, if the setting asks for one.

	noRestart  bool // It stays down when its process exits.
	standalone bool // It is in no Cluster, so its boot id and clock are the real ones.

	boots int    // power cuts of its machine
	clock string // file that says how far its clock is ahead; empty with a real clock

	end     func(how error) error // ends its life; nil while it is down
	pid     atomic.Int64          // of its process; 0 while there is none
	serving atomic.Bool
	failed  atomic.Pointer[error] // Why it will not serve before the next Start.

	logStart int64         // The size of the log at the last Start.
	done     chan struct{} // Closed when the life that the last Start began has ended.
	code     int           // The last exit code; read it after done is closed.
}

var errStop, errKill = errors.New("stop"), errors.New("kill")

// restart is how long the service manager waits before it starts a broker again.
const restart = 200 * time.Millisecond

// usageError is the exit code after which another start will not help.
const usageError = 2

// PID is the id of the broker's process; 0 while there is none.
func (b *Broker) PID() int { return int(b.pid.Load()) }

// Start begins the broker's life. See [Broker.Serving].
func (b *Broker) Start() {
	ctx, cancel := context.WithCancelCause(context.Background())
	b.failed.Store(nil)
	o := b.Options
	o.Started = func(pid int) { b.pid.Store(int64(pid)) }
	if !b.standalone {
		o.Env = append([]string{fmt.Sprintf("VARVE_TEST_BOOT_ID=boot-%d", b.boots), "VARVE_TEST_CLOCK=" + b.clock}, o.Env...)
	}
	b.logStart = 0
	if info, err := os.Stat(o.Log); err == nil {
		b.logStart = info.Size()
	}
	var err error
	done := make(chan struct{})
	b.done = done
	go func() {
		defer close(done)
		err = b.live(ctx, o)
	}()
	b.end = func(how error) error {
		cancel(how)
		<-done
		return err
	}
}

// Up starts the broker and waits until it serves. After an error the broker is down.
func (b *Broker) Up(ctx context.Context) error {
	b.Start()
	err := b.Serving(ctx)
	if err != nil {
		b.Kill()
	}
	return err
}

// live returns how an orderly stop went, or why a broker that is not restarted has ended.
func (b *Broker) live(ctx context.Context, o server.Options) error {
	for {
		err := b.runProcess(ctx, o)
		b.pid.Store(0)
		if errors.Is(context.Cause(ctx), errStop) {
			return err
		}
		if exit, ok := errors.AsType[*server.ExitedError](err); b.noRestart || ok && exit.Code == usageError {
			b.failed.Store(&err)
		}
		if b.noRestart {
			return err
		}
		if Sleep(ctx, restart) != nil {
			return nil
		}
	}
}

// runProcess runs one process until it exits or ctx ends. Only an orderly stop returns nil.
func (b *Broker) runProcess(ctx context.Context, o server.Options) error {
	p, err := server.Start(ctx, o)
	if err != nil {
		b.code = -1
		if exit, ok := errors.AsType[*server.ExitedError](err); ok {
			b.code = exit.Code
		}
		return err
	}
	defer func() { b.code = p.ExitCode() }()
	b.serving.Store(true)
	select {
	case <-p.Done():
	case <-ctx.Done():
	}
	b.serving.Store(false)
	if errors.Is(context.Cause(ctx), errStop) {
		return stop(p)
	}
	p.Kill()
	return fmt.Errorf("the broker at %s ended with exit code %d, see %s", o.Address, p.ExitCode(), o.Log)
}

// Done is closed when a started broker is down and will not be restarted.
func (b *Broker) Done() <-chan struct{} { return b.done }

// ExitCode waits for [Broker.Done] and returns the last exit code, or -1 if a signal ended the process.
func (b *Broker) ExitCode() int {
	<-b.done
	return b.code
}

// Output returns what the broker has written to its log since the last [Broker.Start].
func (b *Broker) Output() string {
	text, _ := os.ReadFile(b.Options.Log) // The log does not exist before the first process does.
	return string(text[min(b.logStart, int64(len(text))):])
}

func stop(p *server.Process) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return p.Stop(ctx)
}

// Kill ends the broker as SIGKILL does.
func (b *Broker) Kill() {
	if b.end != nil {
		_ = b.end(errKill) // nobody can do it wrong
		b.end = nil
	}
}

// Stop ends the broker in order.
func (b *Broker) Stop() (err error) {
	if b.end != nil {
		err = b.end(errStop)
		b.end = nil
	}
	return err
}

// Cut is a power cut of the broker's machine, which was killed just before. On a real disk the
// broker sees a reboot, but no write is lost.
func (b *Broker) Cut(left disk.Left, seed uint64) error {
	b.boots++
	if b.Disk == nil {
		return nil
	}
	return b.Disk.Cut(left, seed)
}

// Jump sets how far the broker's clock is ahead, from the next moment on.
func (b *Broker) Jump(ahead time.Duration) error {
	next := b.clock + ".next"
	return errors.Join(os.WriteFile(next, []byte(ahead.String()), 0o600), os.Rename(next, b.clock))
}

// Serving waits until the broker answers.
func (b *Broker) Serving(ctx context.Context) error {
	for !b.serving.Load() {
		if err := b.failed.Load(); err != nil {
			return *err
		}
		if err := Sleep(ctx, 5*time.Millisecond); err != nil {
			return fmt.Errorf("%s does not come up, see %s: %w", b.Options.Address, b.Options.Log, err)
		}
	}
	return nil
}

// Pause stops the process where it stands, Resume lets it go on. One that is down
// does neither.
func (b *Broker) Pause() { b.Signal(syscall.SIGSTOP) }

// Resume ends Pause.
func (b *Broker) Resume() { b.Signal(syscall.SIGCONT) }

// Signal sends a signal to the broker's process, if there is one.
func (b *Broker) Signal(s syscall.Signal) {
	if pid := b.PID(); pid > 0 {
		_ = syscall.Kill(pid, s) // it may have ended just now
	}
}

// Sleep waits, or returns why ctx ended before.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
