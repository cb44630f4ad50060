package cli_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// TestScript runs the scripts in testdata/script with the real binary. The script language is
// that of package testscript, with the commands below added.
//
// All scripts share one "varve dev" at $VARVE_SERVER and run in parallel. Each keeps its streams
// in its own namespace, $NS. A script that needs the whole server for itself starts one with
// "server". $HOME is an empty directory, $CONTEXTS is the file of saved contexts in it, and $TZ is UTC.
//
//	exits CODE PROGRAM ARG...        like exec, and the exit code must be CODE
//	eventually REGEXP PROGRAM ARG... repeat a program until its standard output matches
//	write FILE TEXT                  write TEXT, with Go escapes such as \r\n and \xff, to FILE
//	replace FILE OLD NEW             replace the first OLD in FILE, which may be binary
//	freeaddr VARIABLE                set VARIABLE to a loopback address on which nothing listens
//	server FLAG...                   start "varve dev" as the process "server" and set $VARVE_SERVER
//	tty [-stdin FILE] [-code CODE] PROGRAM ARG...
//	                                 run a program on a pseudo-terminal; the screen becomes stdout
//	start [-tty] [-stdin FILE] NAME PROGRAM ARG...
//	                                 start a process whose standard input stays open
//	send NAME TEXT                   write TEXT, with Go escapes, to its standard input
//	eof NAME                         close its standard input
//	await NAME REGEXP                wait until its standard output or error matches
//	signal NAME INT|TERM|KILL|STOP|CONT
//	finish NAME CODE                 wait for its exit code; its output becomes stdout and stderr
func TestScript(t *testing.T) {
	t.Parallel()
	shared := dev(t, "--data", filepath.Join(t.TempDir(), "data"))
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", "script"),
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			home := filepath.Join(env.WorkDir, ".home")
			name := strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")
			env.Setenv("PATH", filepath.Dir(binary)+string(os.PathListSeparator)+env.Getenv("PATH"))
			env.Setenv("HOME", home)
			env.Setenv("CONTEXTS", contextsFile(home))
			env.Setenv("TZ", "UTC")
			env.Setenv("TERM", "xterm")
			env.Setenv("AWS_EC2_METADATA_DISABLED", "true")
			env.Setenv("VARVE_SERVER", shared.address)
			env.Setenv("NS", strings.ReplaceAll(name, "_", "-"))
			env.Values[scriptProcesses{}] = map[string]*scriptProcess{}
			return os.Mkdir(home, 0o700)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":      scriptCommand(2, scriptExits),
			"eventually": scriptCommand(2, scriptEventually),
			"write":      scriptCommand(2, scriptWrite),
			"replace":    scriptCommand(3, scriptReplace),
			"freeaddr":   scriptCommand(1, scriptFreeAddress),
			"server":     scriptCommand(0, scriptServer),
			"tty":        scriptCommand(1, scriptTTY),
			"start":      scriptCommand(2, scriptStart),
			"send":       scriptCommand(2, scriptSend),
			"eof":        scriptCommand(1, scriptEOF),
			"await":      scriptCommand(2, scriptAwait),
			"signal":     scriptCommand(2, scriptSignal),
			"finish":     scriptCommand(2, scriptFinish),
		},
	})
}

// scriptCommand adapts a command that cannot be negated and needs a minimum of arguments.
func scriptCommand(minArgs int, run func(*testscript.TestScript, []string)) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, negated bool, args []string) {
		if negated || len(args) < minArgs {
			ts.Fatalf("the command needs at least %d arguments and cannot be negated", minArgs)
		}
		run(ts, args)
	}
}

func scriptExits(ts *testscript.TestScript, args []string) {
	code := 0
	var exit *exec.ExitError
	if err := ts.Exec(args[1], args[2:]...); errors.As(err, &exit) {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("exit code = %d, want %s", code, args[0])
	}
}

func scriptEventually(ts *testscript.TestScript, args []string) {
	want := scriptPattern(ts, args[0])
	for deadline := time.Now().Add(patience); ; pause(deadline) {
		err := ts.Exec(args[1], args[2:]...)
		if err == nil && want.MatchString(ts.ReadFile("stdout")) {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("the output never matched %q; last error: %v", args[0], err)
		}
	}
}

func scriptWrite(ts *testscript.TestScript, args []string) {
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(scriptUnescape(ts, args[1])), 0o600))
}

func scriptReplace(ts *testscript.TestScript, args []string) {
	before, after, found := strings.Cut(ts.ReadFile(args[0]), args[1])
	if !found {
		ts.Fatalf("%s does not contain %q", args[0], args[1])
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(before+args[2]+after), 0o600))
}

func scriptFreeAddress(ts *testscript.TestScript, args []string) {
	address, err := loopback.Hold()
	ts.Check(err)
	ts.Setenv(args[0], address)
}

// scriptPattern compiles a pattern in which ^ and $ match at each line, as the stdout command does.
func scriptPattern(ts *testscript.TestScript, pattern string) *regexp.Regexp {
	re, err := regexp.Compile("(?m)" + pattern)
	ts.Check(err)
	return re
}

func scriptUnescape(ts *testscript.TestScript, text string) string {
	s, err := strconv.Unquote(`"` + strings.ReplaceAll(text, `"`, `\"`) + `"`)
	ts.Check(err)
	return s
}
