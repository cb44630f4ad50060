package shell

import (
	"context"
	"os/exec"
	"syscall"
)

func command(ctx context.Context, text string) *exec.Cmd {
	c := exec.CommandContext(ctx, "cmd", "/C", text)
	c.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP} // It ignores Ctrl-C.
	return c
}

// watchdog has no process on Windows. A command outlives this process there, with its whole input.
type watchdog struct{}

func startWatchdog() (*watchdog, error) { return new(watchdog), nil }

func (*watchdog) wait(_ context.Context, c *exec.Cmd) error { return c.Wait() }

func (*watchdog) close() {}
