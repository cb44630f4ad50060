package manual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
)

// runLimit ends an example that hangs, so that it fails with its output.
const runLimit = 3 * time.Minute

// defaultPort is the port at which the examples expect a server.
const defaultPort = "4400"

var localAddress = regexp.MustCompile(`\b(?:localhost|127\.0\.0\.1):(\d+)`)

// A Setting says with what an example runs.
type Setting struct {
	Varve string   // The binary. Its name must be "varve", because the examples call it.
	Dir   string   // An empty directory for all files. Node.js looks for packages in it and above it.
	Env   []string // Further variables. Of the caller's own, only PATH is passed on.
}

// Run runs the example in an empty directory, with a fresh "varve dev". The error has all that the example printed.
func (e Example) Run(ctx context.Context, s Setting) error {
	address, err := loopback.Hold()
	if err != nil {
		return err
	}
	program, err := withFreePorts(strings.Join(e.Blocks, "\n"), address)
	if err != nil {
		return err
	}
	dev := cluster.Dev(s.Varve, address, filepath.Join(s.Dir, "server.log"), "--data", filepath.Join(s.Dir, "data"), cluster.SmallLogFiles)
	if err := dev.Up(ctx); err != nil {
		return err
	}
	defer dev.Kill()

	ctx, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	command, err := s.command(ctx, e.Language, program, address)
	if err != nil {
		return err
	}
	stdout, stderr, err := runGroup(command, s.Dir)
	if err != nil {
		return fmt.Errorf("the %s blocks of %s: %w\n%s%s", e.Language, e.Page, err, stdout, stderr)
	}
	if e.Output != "" && stdout != e.Output {
		return fmt.Errorf("the %s blocks of %s printed:\n%swant:\n%s", e.Language, e.Page, stdout, e.Output)
	}
	return nil
}

// withFreePorts replaces the default address with the server's, and each other local address with a
// reserved one. Examples can then run at the same time, and reach no other program on the machine.
func withFreePorts(program, server string) (string, error) {
	addresses := map[string]string{defaultPort: server}
	for _, match := range localAddress.FindAllStringSubmatch(program, -1) {
		port := match[1]
		if addresses[port] != "" {
			continue
		}
		address, err := loopback.Hold()
		if err != nil {
			return "", err
		}
		addresses[port] = address
	}
	return localAddress.ReplaceAllStringFunc(program, func(address string) string {
		_, port, _ := strings.Cut(address, ":")
		return addresses[port]
	}), nil
}

// command writes a program to a file, and returns the command that interprets it.
func (s Setting) command(ctx context.Context, language Language, program, server string) (*exec.Cmd, error) {
	file := filepath.Join(s.Dir, "example")
	var command *exec.Cmd
	switch language {
	case Shell:
		command = exec.CommandContext(ctx, "sh", "-ex", file)
	case Python:
		command = exec.CommandContext(ctx, "python3", file)
	case JavaScript:
		file += ".mjs"
		command = exec.CommandContext(ctx, "node", file)
	default:
		return nil, fmt.Errorf("there is no interpreter for %q", language)
	}
	home := filepath.Join(s.Dir, "home")
	command.Dir = filepath.Join(s.Dir, "work")
	command.Env = append([]string{
		"PATH=" + filepath.Dir(s.Varve) + string(os.PathListSeparator) + os.Getenv("PATH"),
		"HOME=" + home, "VARVE_SERVER=" + server, "AWS_EC2_METADATA_DISABLED=true",
	}, s.Env...)
	return command, errors.Join(os.Mkdir(home, 0o700), os.Mkdir(command.Dir, 0o700), os.WriteFile(file, []byte(program), 0o600))
}

// runGroup runs a command, and then kills what it has left in the background. The output goes to files
// in dir, because such a process would keep a pipe open.
func runGroup(command *exec.Cmd, dir string) (stdout, stderr string, err error) {
	outFile, err := os.Create(filepath.Join(dir, "stdout"))
	if err != nil {
		return "", "", err
	}
	defer func() { _ = outFile.Close() }() // Only the command writes to it.
	errFile, err := os.Create(filepath.Join(dir, "stderr"))
	if err != nil {
		return "", "", err
	}
	defer func() { _ = errFile.Close() }()

	command.Stdout = outFile
	command.Stderr = errFile
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := command.Start(); err != nil {
		return "", "", err
	}
	runErr := command.Wait()
	_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL) // The group may be empty.

	outText, outErr := os.ReadFile(outFile.Name())
	errText, errErr := os.ReadFile(errFile.Name())
	return string(outText), string(errText), errors.Join(runErr, outErr, errErr)
}
