package cli_test

import (
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/creack/pty"
	"github.com/rogpeppe/go-internal/testscript"
)

// scriptProcesses is the key of a script's background processes, a map from their names.
type scriptProcesses struct{}

// scriptProcess is a background process of a script. On a terminal, all its output is in stdout.
type scriptProcess struct {
	cmd            *exec.Cmd
	stdin          io.WriteCloser // nil if the input is a file
	terminal       *os.File       // the controlling side, or nil
	stdout, stderr lockedBuffer
	done           chan struct{} // closed when the process has exited and its output is complete
}

func scriptProcessNamed(ts *testscript.TestScript, name string) *scriptProcess {
	p := ts.Value(scriptProcesses{}).(map[string]*scriptProcess)[name]
	if p == nil {
		ts.Fatalf("no process is named %q", name)
	}
	return p
}

// scriptLaunch starts a process in its own session, which is killed when the script ends.
func scriptLaunch(ts *testscript.TestScript, name string, onTerminal bool, inputFile string, args []string) *scriptProcess {
	if args[0] == filepath.Base(binary) {
		args[0] = binary
	}
	p := &scriptProcess{cmd: exec.Command(args[0], args[1:]...), done: make(chan struct{})}
	ts.Check(ts.Exec("env", "-0")) // Package testscript has no other way to list the environment.
	p.cmd.Env = strings.Split(strings.TrimSuffix(ts.ReadFile("stdout"), "\x00"), "\x00")
	p.cmd.Dir = ts.MkAbs(".")
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: onTerminal, Ctty: 2}
	p.cmd.Stdout, p.cmd.Stderr = &p.stdout, &p.stderr
	if onTerminal {
		terminal, device, err := pty.Open()
		ts.Check(err)
		defer func() { _ = device.Close() }()
		ts.Check(pty.Setsize(terminal, &pty.Winsize{Rows: 40, Cols: 120}))
		p.terminal, p.stdin = terminal, terminal
		p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = device, device, device
	}
	if inputFile != "" {
		input, err := os.Open(ts.MkAbs(inputFile))
		ts.Check(err)
		defer func() { _ = input.Close() }()
		p.cmd.Stdin = input
	} else if !onTerminal {
		var err error
		p.stdin, err = p.cmd.StdinPipe()
		ts.Check(err)
	}
	ts.Check(p.cmd.Start())
	go func() {
		defer close(p.done)
		if onTerminal {
			_, _ = io.Copy(&p.stdout, p.terminal) // The copy ends with an error when the process exits.
			defer func() { _ = p.terminal.Close() }()
		}
		_ = p.cmd.Wait()
	}()
	ts.Defer(func() {
		if !p.exited() {
			_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
			<-p.done
		}
	})
	ts.Value(scriptProcesses{}).(map[string]*scriptProcess)[name] = p
	return p
}

func (p *scriptProcess) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// output returns standard output, without the carriage return that a terminal adds to each line.
func (p *scriptProcess) output() string {
	if p.terminal != nil {
		return strings.ReplaceAll(p.stdout.String(), "\r\n", "\n")
	}
	return p.stdout.String()
}

// await waits until the output matches a pattern, and returns the submatches.
func (p *scriptProcess) await(ts *testscript.TestScript, pattern string) []string {
	want := scriptPattern(ts, pattern)
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		last := p.exited() || time.Now().After(deadline)
		output := p.output() + "\n" + p.stderr.String()
		if match := want.FindStringSubmatch(output); match != nil {
			return match
		}
		if last {
			ts.Fatalf("the output of %v never matched %q:\n%s", p.cmd.Args, pattern, output)
		}
	}
}

func scriptStart(ts *testscript.TestScript, args []string) {
	flags := flag.NewFlagSet("start", flag.ContinueOnError)
	onTerminal, input := flags.Bool("tty", false, ""), flags.String("stdin", "", "")
	ts.Check(flags.Parse(args))
	scriptLaunch(ts, flags.Arg(0), *onTerminal, *input, flags.Args()[1:])
}

func scriptTTY(ts *testscript.TestScript, args []string) {
	flags := flag.NewFlagSet("tty", flag.ContinueOnError)
	code, input := flags.String("code", "0", ""), flags.String("stdin", "", "")
	ts.Check(flags.Parse(args))
	scriptLaunch(ts, "tty", true, *input, flags.Args())
	scriptFinish(ts, []string{"tty", *code})
}

func scriptServer(ts *testscript.TestScript, args []string) {
	p := scriptLaunch(ts, "server", false, "", append([]string{"varve", "dev", "--listen", "127.0.0.1:0", "--wal-budget", "64MiB"}, args...))
	ts.Setenv("VARVE_SERVER", p.await(ts, `varve is ready at ([^;]+);`)[1])
}

func scriptSend(ts *testscript.TestScript, args []string) {
	_, err := io.WriteString(scriptProcessNamed(ts, args[0]).stdin, scriptUnescape(ts, args[1]))
	ts.Check(err)
}

func scriptEOF(ts *testscript.TestScript, args []string) {
	if p := scriptProcessNamed(ts, args[0]); p.terminal == nil {
		ts.Check(p.stdin.Close())
	} else {
		scriptSend(ts, []string{args[0], `\x04`})
	}
}

func scriptAwait(ts *testscript.TestScript, args []string) {
	scriptProcessNamed(ts, args[0]).await(ts, args[1])
}

func scriptSignal(ts *testscript.TestScript, args []string) {
	signal, ok := map[string]syscall.Signal{
		"INT": syscall.SIGINT, "TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL, "STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT,
	}[args[1]]
	if !ok {
		ts.Fatalf("unknown signal %q", args[1])
	}
	process := scriptProcessNamed(ts, args[0]).cmd.Process
	ts.Check(process.Signal(signal))
	// A process that was sent STOP can still answer a request until all its threads have stopped.
	for signal == syscall.SIGSTOP {
		if _, err := syscall.Wait4(process.Pid, nil, syscall.WUNTRACED, nil); err != syscall.EINTR {
			ts.Check(err)
			break
		}
	}
}

// scriptFinish waits for a process. The exit code of a process that a signal killed is -1.
func scriptFinish(ts *testscript.TestScript, args []string) {
	p := scriptProcessNamed(ts, args[0])
	select {
	case <-p.done:
	case <-time.After(patience):
		ts.Fatalf("%v did not exit:\n%s\n%s", p.cmd.Args, p.output(), p.stderr.String())
	}
	if code := p.cmd.ProcessState.ExitCode(); strconv.Itoa(code) != args[1] {
		ts.Fatalf("exit code of %v = %d, want %s:\n%s\n%s", p.cmd.Args, code, args[1], p.output(), p.stderr.String())
	}
	_, _ = io.WriteString(ts.Stdout(), p.output())
	_, _ = io.WriteString(ts.Stderr(), p.stderr.String())
}
