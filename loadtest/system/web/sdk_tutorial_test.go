//go:build web && system

package web

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// tutorialStep matches what a reader of the tutorial acts on. Each alternative has one group, which names the step.
var tutorialStep = regexp.MustCompile("(?is)" + strings.Join([]string{
	`Ctrl-C in \*\*terminal (?P<interrupt>\d)`,
	`repeat the last command in \*\*terminal (?P<repeat>\d)`,
	`\*\*terminal (?P<terminal>\d)`,
	"save this as `(?P<file>.*?\n)```\n",
	"open <(?P<open>.*?)>",
	"send `(?P<send>.*?)`",
	"the page shows[^\n]*\n\n```text\n(?P<shows>.*?)```",
	"```bash\n(?P<commands>.*?)```",
	"```text\n(?P<output>.*?)```",
	"```(?P<other>\\w+)",
}, "|"))

// TestSDKTutorial follows the tutorial in each language. It changes only the ports and the folder,
// and takes the tests' binary in place of "make build".
func TestSDKTutorial(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../services/docs/tutorial.md")
	check(t, err)
	sections := regexp.MustCompile(`(?s)<details.*?</details>`)
	for _, language := range []string{"Python", "TypeScript", "Go"} {
		t.Run(language, func(t *testing.T) {
			followTutorial(t, sections.ReplaceAllStringFunc(string(text), func(section string) string {
				if strings.Contains(section, "<summary>"+language+"<") {
					return section
				}
				return ""
			}))
		})
	}
}

func followTutorial(t *testing.T, page string) {
	clone, app, port := t.TempDir(), filepath.Join(t.TempDir(), "translator"), freeDevPort(t)
	// npm builds the SDK in its folder, so the reader gets a copy.
	run(t, commandIn(t, "../../..", "cp", append([]string{"--parents", "-t", clone}, sourceFiles(t, "go.mod", "go.sum", "meta", "sdk")...)...))
	address := fmt.Sprint("127.0.0.1:", port)
	page = strings.NewReplacer(
		"make build", fmt.Sprintf("mkdir bin; ln -s %q bin/varve", varve), "~/translator", app,
		"./varve dev", "./varve dev --listen "+address, "8000", strings.Split(freeAddress(t), ":")[1],
		"4400", fmt.Sprint(port), "4401", fmt.Sprint(port+1), "4402", fmt.Sprint(port+2),
	).Replace(page)

	browser := startDriver(t, newProject(t, "sdks").node(t, nil, "tutorial.js"), "VARVE_BROKERS=[]")
	defer func() { // The script closes Chromium at the end of its input.
		_ = browser.input.(io.Closer).Close()
		<-browser.lines
	}()
	terminals := map[string]*terminal{}
	for _, name := range []string{"1", "2", "3", "4"} {
		terminals[name] = openTerminal(t, name, clone, address)
	}
	current := terminals["1"]
	for _, match := range tutorialStep.FindAllStringSubmatch(page, -1) {
		i := 1 + slices.IndexFunc(match[1:], func(group string) bool { return group != "" })
		switch kind, text := tutorialStep.SubexpNames()[i], match[i]; kind {
		case "terminal":
			current = terminals[text]
		case "interrupt":
			check(t, syscall.Kill(-terminals[text].pid, syscall.SIGINT))
			terminals[text].await(exitStatus)
		case "repeat":
			current = terminals[text]
			current.start(current.last)
		case "file":
			lines := strings.SplitN(text, "\n", 4) // The name, an empty line, the fence and the content.
			check(t, os.WriteFile(filepath.Join(app, strings.TrimSuffix(lines[0], "`:")), []byte(lines[3]), 0o600))
		case "open", "send", "shows":
			check(t, json.NewEncoder(browser.input).Encode([]string{kind, text}))
			browser.expect("ok")
		case "commands":
			if strings.Contains(text, "PID") {
				leader := current.await(`^leader +(\S+)`)[1]
				text = strings.ReplaceAll(text, "PID", terminals["2"].await(leader + ` at .* process id (\d+)$`)[1])
			}
			if current == terminals["1"] {
				current.run(text)
			} else {
				current.start(text)
			}
		case "output":
			current.shows(text)
		default:
			if text != "mermaid" {
				t.Fatalf("no step uses a block of %s", text)
			}
		}
	}
}

// freeDevPort returns the first port for three brokers of "varve dev", which derives eight more from it.
// They are below the range from which the kernel assigns ports.
func freeDevPort(t *testing.T) int {
	for range 100 {
		port := 20000 + rand.IntN(10000)
		if !slices.ContainsFunc([]int{0, 1, 2, 100, 101, 102, 200, 201, 202}, func(above int) bool {
			listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+above))
			return err != nil || listener.Close() != nil
		}) {
			return port
		}
	}
	t.Fatal("found no free ports")
	return 0
}

// exitStatus matches what a terminal prints when a block of commands has ended.
const exitStatus = `\[status (\d+)\]$`

// A terminal is a shell in its own process group.
type terminal struct {
	t     *testing.T
	pid   int
	input io.Writer
	log   string
	last  string // The last block of commands.
	from  int    // Where its output begins in the log.
}

func openTerminal(t *testing.T, name, dir, server string) *terminal {
	log, err := os.Create(logFile(t, "terminal "+name))
	check(t, err)
	// A test that runs in the background would otherwise pass on an ignored SIGINT.
	shell := commandIn(t, dir, "env", "--default-signal=INT", "PYTHONPATH=", "PYTHONUNBUFFERED=1", "VARVE_SERVER="+server, "bash")
	shell.Stdout, shell.Stderr, shell.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	input, err := shell.StdinPipe()
	check(t, err)
	check(t, shell.Start())
	t.Cleanup(func() { _, _ = shell.Wait(), log.Close() })
	return &terminal{t: t, pid: shell.Process.Pid, input: input, log: log.Name()}
}

// output returns what the last block of commands has printed.
func (s *terminal) output() string {
	text, err := os.ReadFile(s.log)
	check(s.t, err)
	return string(text[s.from:])
}

func (s *terminal) start(commands string) {
	s.from += len(s.output())
	s.last = strings.TrimSpace(commands)
	_, err := fmt.Fprintf(s.input, "trap : INT; { %s; } </dev/null; echo \"[status $?]\"\n", strings.ReplaceAll(s.last, "\n", " && "))
	check(s.t, err)
}

func (s *terminal) run(commands string) {
	s.start(commands)
	if status := s.await(exitStatus)[1]; status != "0" {
		s.t.Fatalf("%q ended with status %s", s.last, status)
	}
}

// await waits until the output matches a pattern, and returns the groups.
func (s *terminal) await(pattern string) []string {
	want, ended := regexp.MustCompile("(?m)"+pattern), regexp.MustCompile("(?m)"+exitStatus)
	for deadline := time.Now().Add(2 * startLimit); ; time.Sleep(100 * time.Millisecond) {
		output := s.output()
		if match := want.FindStringSubmatch(output); match != nil {
			return match
		}
		// The test is faster than a reader, so a copy in the feed or a dead letter may not exist yet.
		repeatable := strings.Contains(s.last, "varve read") || strings.Contains(s.last, "dead list")
		if time.Now().After(deadline) || ended.MatchString(output) && !repeatable {
			s.t.Fatalf("%q printed no line that matches %s:\n%s", s.last, pattern, output)
		}
		if ended.MatchString(output) {
			s.run(s.last)
		}
	}
}

// shows waits for the lines of a block, in any order. Three dots match any text.
func (s *terminal) shows(block string) {
	for line := range strings.Lines(block) {
		s.await("^" + strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSuffix(line, "\n")), `\.\.\.`, ".*") + "$")
	}
}
