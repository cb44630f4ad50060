package disk

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Build compiles the program that serves disks into dir and returns its path. It must
// be called within the module.
func Build(ctx context.Context, dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, "forget"))
	if err != nil {
		return "", err
	}
	if out, err := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", path, "github.com/varve-io/varve/infra/testkit/disk/forget").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the forgetful disk: %w\n%s", err, out)
	}
	return path, nil
}

// Disk is a mounted disk.
type Disk struct {
	command *exec.Cmd
	stderr  bytes.Buffer // read after the command ended

	mu      sync.Mutex
	orders  io.WriteCloser
	answers *bufio.Reader
	closed  bool
}

// Mount makes dir, if it is missing, an empty disk of size bytes, served by the program
// that [Build] made.
func Mount(ctx context.Context, program, dir string, size int64) (*Disk, error) {
	d := &Disk{command: exec.Command(program, dir, fmt.Sprint(size))}
	d.command.Stderr = &d.stderr
	d.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only the caller
	answers, err := d.command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if d.orders, err = d.command.StdinPipe(); err != nil {
		return nil, err
	}
	d.answers = bufio.NewReader(answers)
	if err := d.command.Start(); err != nil {
		return nil, fmt.Errorf("run %s: %w", program, err)
	}
	defer context.AfterFunc(ctx, func() { _ = d.command.Process.Kill() })()
	if err := d.answer("mount " + dir); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Left says what a power cut leaves of what was not synced.
type Left string

const (
	Nothing Left = "nothing"
	// Torn leaves of each write all, nothing or a part, by chance, and of changed names
	// the first few.
	Torn Left = "torn"
	All  Left = "all" // as if the kernel had just written it all back
)

// Cut cuts the power: what was not synced is gone, but for what left says, and so are
// the faults that were asked for. Processes that use the disk lose it; kill them first.
// The disk is empty of open files and there again when Cut returns.
func (d *Disk) Cut(left Left, seed uint64) error { return d.order("cut %s %d", left, seed) }

// Call is a kind of system call that can fail.
type Call string

const (
	Sync  Call = "sync" // what was written stays readable and counts as clean, and a power cut takes it
	Write Call = "write"
	Read  Call = "read" // of what the kernel has not kept in memory
)

// Fail makes every such call fail with EIO until [Disk.Heal].
func (d *Disk) Fail(c Call) error { return d.order("fail %s", c) }

// Fill leaves no room: writes that need any fail with ENOSPC until [Disk.Heal].
func (d *Disk) Fill() error { return d.order("fill") }

// DelaySyncs makes every sync take some time until [Disk.Heal], which also ends those that wait.
func (d *Disk) DelaySyncs(by time.Duration) error { return d.order("delay %s", by) }

// Heal ends Fail, Fill and DelaySyncs.
func (d *Disk) Heal() error { return d.order("heal") }

// Close takes the disk away with all that is on it. A second call does nothing.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	_ = d.orders.Close() // a program that has ended has nothing to hear
	if err := d.command.Wait(); err != nil {
		return fmt.Errorf("forgetful disk: %w: %s", err, bytes.TrimSpace(d.stderr.Bytes()))
	}
	return nil
}

func (d *Disk) order(format string, args ...any) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	order := fmt.Sprintf(format, args...)
	if _, err := io.WriteString(d.orders, order+"\n"); err != nil {
		return fmt.Errorf("forgetful disk: %s: %w", order, err)
	}
	return d.answer(order)
}

func (d *Disk) answer(order string) error {
	line, err := d.answers.ReadString('\n')
	if err != nil {
		return fmt.Errorf("forgetful disk: %s: it gave no answer: %w", order, err)
	}
	if line = strings.TrimSpace(line); line != "ok" {
		return fmt.Errorf("forgetful disk: %s: %s", order, line)
	}
	return nil
}
