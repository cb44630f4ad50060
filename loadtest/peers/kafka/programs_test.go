//go:build kafka && system

package kafka

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/infra/apt"
	"github.com/varve-io/varve/infra/server"
)

// install runs a package manager in a new directory that holds a copy of its manifest, and
// returns the directory. The directory is cached under the manifest's checksum.
func install(t *testing.T, manifest, program string, args ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", manifest))
	check(t, err)
	cache, err := os.UserCacheDir()
	check(t, err)
	sum := sha256.Sum256(text)
	dir := filepath.Join(cache, "varve", "kafka", fmt.Sprintf("%s-%x", filepath.Dir(manifest), sum[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	// The rename at the end keeps an interrupted installation out of the cache.
	check(t, os.MkdirAll(filepath.Dir(dir), 0o700))
	work, err := os.MkdirTemp(filepath.Dir(dir), "install-")
	check(t, err)
	defer func() { _ = os.RemoveAll(work) }()
	check(t, os.WriteFile(filepath.Join(work, filepath.Base(manifest)), text, 0o600))
	command := exec.CommandContext(t.Context(), find(t, program), args...)
	command.Dir = work
	output(t, command)
	if err := os.Rename(work, dir); !os.IsExist(err) { // Another run may have finished first.
		check(t, err)
	}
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
	return exec.Command(find(t, "java"), javaArgs(t, "testdata/java/Driver.java")...)
}

// javaArgs returns the arguments of a JVM that has Apache Kafka on its class path and starts quickly.
func javaArgs(t *testing.T, args ...string) []string {
	t.Helper()
	dir := install(t, "java/pom.xml", "mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=lib")
	return slices.Concat([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xmx512m",
		"-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(dir, "lib", "*")}, args)
}

// startJava starts a JVM and waits until ready returns true. The JVM is killed when the test ends.
func startJava(t *testing.T, name string, ready func(context.Context) bool, args ...string) *server.Process {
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
func stopJava(t *testing.T, p *server.Process) {
	t.Helper()
	err := p.Stop(bounded(t))
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 128+int(syscall.SIGTERM) {
		t.Fatalf("stopping the JVM: got %v, want exit status 143", err)
	}
}

// properties writes lines to a new file, and returns its path.
func properties(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.properties")
	check(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func find(t *testing.T, program string) string {
	t.Helper()
	path, err := apt.Find(program)
	check(t, err)
	return path
}

// output runs a command that must succeed, and returns its standard output.
func output(t *testing.T, command *exec.Cmd) []byte {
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
func logFile(t *testing.T, name string) string {
	path := filepath.Join(t.TempDir(), name+".log")
	t.Cleanup(func() {
		if text, _ := os.ReadFile(path); t.Failed() && len(text) > 0 {
			t.Logf("log of %s:\n%s", name, lastBytes(text))
		}
	})
	return path
}

func lastBytes(text []byte) []byte { return text[max(0, len(text)-6000):] }
