//go:build unix

package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

func command(ctx context.Context, text string) *exec.Cmd {
	c := exec.CommandContext(ctx, "/bin/sh", "-c", text)
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
	return c
}

// watchdogScript reads lines that add and remove process groups. It kills those that are left at the
// end of its input, which comes however this process ends.
const watchdogScript = `trap '' HUP INT TERM
groups=
while read -r change group; do
	case $change in
	add) groups="$groups -$group " ;;
	*) groups="${groups%% -$group *}${groups#* -$group }" ;;
	esac
done
[ -z "$groups" ] || kill -s KILL -- $groups`

// watchdog is the process that runs watchdogScript. Commands still run if it has failed.
type watchdog struct {
	process *exec.Cmd
	input   io.WriteCloser
}

func startWatchdog() (*watchdog, error) {
	c := command(context.Background(), watchdogScript)
	input, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	return &watchdog{c, input}, c.Start()
}

// wait waits for a command that was started with ctx. If that has stopped it, its children end too.
func (w *watchdog) wait(ctx context.Context, c *exec.Cmd) error {
	group := c.Process.Pid
	_, _ = fmt.Fprintln(w.input, "add", group)
	defer func() { _, _ = fmt.Fprintln(w.input, "remove", group) }()
	stopped := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		grace := stopGrace
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			grace = deadlineGrace
		}
		killAfter(group, grace)
		close(stopped)
	})
	err := c.Wait()
	if !unregister() {
		<-stopped
	}
	return err
}

// killAfter waits until a process group has ended, and kills it after the given time.
func killAfter(group int, grace time.Duration) {
	for began := time.Now(); syscall.Kill(-group, 0) == nil; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) >= grace {
			_ = syscall.Kill(-group, syscall.SIGKILL) // It fails if the last child has just ended.
			return
		}
	}
}

func (w *watchdog) close() {
	_ = w.input.Close()
	_ = w.process.Wait()
}
