package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/disk"
	"github.com/varve-io/varve/infra/server"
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

	boots int    // power cuts of its machine
	clock string // file that says how far its clock is ahead; empty with a real clock

	end     func(how error) error // ends its life; nil while it is down
	pid     atomic.Int64          // of its process; 0 while there is none
	serving atomic.Bool
	misused atomic.Pointer[server.ExitedError] // it refused its command line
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
	b.misused.Store(nil)
	o := b.Options
	o.Started = func(pid int) { b.pid.Store(int64(pid)) }
	o.Env = append([]string{fmt.Sprintf("VARVE_TEST_BOOT_ID=boot-%d", b.boots), "VARVE_TEST_CLOCK=" + b.clock}, o.Env...)
	ended := make(chan error, 1)
	go func() { ended <- b.live(ctx, o) }()
	b.end = func(how error) error {
		cancel(how)
		return <-ended
	}
}

// live returns how an orderly stop went.
func (b *Broker) live(ctx context.Context, o server.Options) error {
	for {
		p, err := server.Start(ctx, o)
		if err == nil {
			b.serving.Store(true)
			select {
			case <-p.Done():
			case <-ctx.Done():
			}
			b.serving.Store(false)
			if errors.Is(context.Cause(ctx), errStop) {
				err = stop(p)
			} else {
				p.Kill()
			}
		} else if exit, ok := errors.AsType[*server.ExitedError](err); ok && exit.Code == usageError {
			b.misused.Store(exit)
		} // else its log says why
		b.pid.Store(0)
		if errors.Is(context.Cause(ctx), errStop) {
			return err
		}
		if Sleep(ctx, restart) != nil {
			return nil
		}
	}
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

// Cut is a power cut of the broker's machine, which was killed just before.
func (b *Broker) Cut(left disk.Left, seed uint64) error {
	b.boots++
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
		if exit := b.misused.Load(); exit != nil {
			return exit
		}
		if err := Sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("%s does not come up, see %s: %w", b.Options.Address, b.Options.Log, err)
		}
	}
	return nil
}

// Pause stops the process where it stands, Resume lets it go on. One that is down
// does neither.
func (b *Broker) Pause() { b.signal(syscall.SIGSTOP) }

// Resume ends Pause.
func (b *Broker) Resume() { b.signal(syscall.SIGCONT) }

func (b *Broker) signal(s syscall.Signal) {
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
