//go:build kafka && system

package kafka

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
)

// testdata reads files of testdata, and returns them by their base names.
func testdata(t testing.TB, names ...string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		check(t, err)
		files[filepath.Base(name)] = text
	}
	return files
}

// install runs a package manager on its manifest, and returns the directory.
func install(t *testing.T, manifest string, command ...string) string {
	t.Helper()
	dir, err := cache.Install(t.Context(), filepath.Dir(manifest), testdata(t, manifest), command...)
	check(t, err)
	return dir
}

func pythonDriver(t *testing.T) *exec.Cmd {
	dir := install(t, "python/requirements.txt", "python3", "-m", "pip", "install", "--only-binary=:all:", "--target=lib", "-r", "requirements.txt")
	command := exec.Command(find(t, "python3"), "testdata/python/driver.py")
	command.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(dir, "lib"))
	return command
}

func nodeDriver(t *testing.T) *exec.Cmd {
	dir := install(t, "node/package.json", "npm", "install", "--ignore-scripts", "--no-audit", "--no-fund")
	command := exec.Command(find(t, "node"), "testdata/node/driver.js")
	command.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(dir, "node_modules"))
	return command
}

func javaDriver(t *testing.T) *exec.Cmd {
	return exec.Command(find(t, "java"), javaArgs(t, "Driver")...)
}

// javaArgs returns the arguments of a JVM that starts quickly, and has Apache Kafka and the
// programs of testdata on its class path.
func javaArgs(t testing.TB, args ...string) []string {
	t.Helper()
	jars, err := apache.Jars(t.Context())
	check(t, err)
	classes, err := cache.Install(t.Context(), "classes", testdata(t, "java/Driver.java", "java/WordCount.java"),
		"javac", "--release", "17", "-proc:none", "-cp", jars, "Driver.java", "WordCount.java")
	check(t, err)
	return slices.Concat([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xms128m", "-Xmx512m",
		"-Xlog:disable", "-Xlog:all=warning:stderr", // Standard output carries a driver's responses.
		"-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classes + ":" + jars}, args)
}

// startJava starts a JVM and waits until ready returns true. The JVM is killed when the test ends.
func startJava(t testing.TB, name string, ready func(context.Context) bool, args ...string) *server.Process {
	t.Helper()
	p, err := server.Start(t.Context(), server.Options{
		Binary: find(t, "java"), Args: javaArgs(t, args...), Log: logFile(t, name), Ready: waitLimit,
		Serves: func(ctx context.Context, _ string) bool { return ready(ctx) },
	})
	check(t, err)
	t.Cleanup(p.Kill)
	return p
}

// stopJava sends SIGTERM, and waits until the JVM has run its shutdown hooks.
func stopJava(t testing.TB, p *server.Process) {
	t.Helper()
	err := p.Stop(bounded(t))
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 128+int(syscall.SIGTERM) {
		t.Fatalf("stopping the JVM: got %v, want exit status 143", err)
	}
}

// properties writes lines to a new file, and returns its path.
func properties(t testing.TB, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.properties")
	check(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func find(t testing.TB, program string) string {
	t.Helper()
	path, err := apt.Find(program)
	check(t, err)
	return path
}

// output runs a command that must succeed, and returns its standard output.
func output(t testing.TB, command *exec.Cmd) []byte {
	t.Helper()
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", command, err, lastBytes(out), lastBytes(stderr.Bytes()))
	}
	return out
}

// logFile returns the path for a log, whose end is printed if the test fails.
func logFile(t testing.TB, name string) string {
	path := filepath.Join(t.TempDir(), name+".log")
	t.Cleanup(func() {
		if text, _ := os.ReadFile(path); t.Failed() && len(text) > 0 {
			t.Logf("log of %s:\n%s", name, lastBytes(text))
		}
	})
	return path
}

func lastBytes(text []byte) []byte { return text[max(0, len(text)-6000):] }
