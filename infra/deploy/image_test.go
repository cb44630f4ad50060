//go:build deploy && system

package deploy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// podman returns the podman command. When the test ends, the containers whose names match a regular
// expression are removed, and their logs are shown if it has failed. Other tests run beside it.
func podman(t *testing.T, names string) command {
	p := command{"podman"}
	t.Cleanup(func() {
		for name := range strings.FieldsSeq(p.run(t, "ps", "--all", "--filter=name=^("+names+")$", "--format={{.Names}}")) {
			if t.Failed() {
				t.Logf("log of %s:\n%s", name, logs().run(t, "--tail=30", name))
			}
			p.run(t, "rm", "--force", "--time=0", "--volumes", name)
		}
	})
	return p
}

// logs returns the command that prints both outputs of a container.
func logs() command { return command{"sh", "-c", `podman logs "$@" 2>&1`, "sh"} }

// history is what has been appended to the stream logs/app.
type history struct{ text string }

func newHistory(t *testing.T, varve command) *history {
	t.Helper()
	varve.run(t, "namespace", "create", "logs")
	varve.run(t, "stream", "create", "logs/app")
	h := new(history)
	h.extend(t, varve)
	return h
}

// extend appends 1,000 records, and checks that all records so far can be read in order.
func (h *history) extend(t *testing.T, varve command) {
	t.Helper()
	var more strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&more, "record %d.%d\n", len(h.text), i)
	}
	defer noteSlow(t, time.Now(), varve.with("append and read"))
	_, err := varve.try(more.String(), "append", "logs/app")
	check(t, err)
	h.text += more.String()
	if got := varve.run(t, "read", "logs/app", "--from", "start") + "\n"; got != h.text {
		t.Fatalf("read %d records that differ from the %d that were appended", strings.Count(got, "\n"), strings.Count(h.text, "\n"))
	}
}

func TestImageIsClosedByDefault(t *testing.T) {
	t.Parallel()
	p := podman(t, "closed")
	p.refuses(t, "--insecure", "run", "--name=closed", "--network=none", image)
	if user := p.run(t, "image", "inspect", "--format={{.Config.User}}", image); user != "65532:65532" {
		t.Errorf("the image's user is %q, want 65532:65532", user)
	}
	var executables []string
	for line := range strings.Lines(command{"tar"}.run(t, "-tvf", work("image", "rootfs.tar"))) {
		if fields := strings.Fields(line); strings.HasPrefix(line, "-") && strings.Contains(fields[0], "x") {
			executables = append(executables, fields[len(fields)-1])
		}
	}
	if got := strings.Join(executables, " "); got != "usr/bin/varve" {
		t.Errorf("the image's executables are %q, want only usr/bin/varve", got)
	}
	command{"tar"}.await(t, "BEGIN CERTIFICATE", "-xOf", work("image", "rootfs.tar"), "etc/ssl/certs/ca-certificates.crt")
}

// The server takes and serves several times its memory limit, without being killed.
func TestServerStaysWithinItsContainersLimits(t *testing.T) {
	t.Parallel()
	p := podman(t, "small")
	p.run(t, "run", "--detach", "--name=small", "--publish=127.0.0.1:4430:4400", "--read-only", "--memory=160m", "--memory-swap=160m", "--cpus=1",
		image, "server", "--insecure", "--auto-create", "--wal-budget=128MiB", "--segment-size=8MiB")
	p.await(t, "", "healthcheck", "run", "small")
	// The Go runtime rounds a CPU limit up to 2.
	logs().await(t, "memory=160MiB heap=120MiB cache=20MiB cpus=2", "small")
	command{"bash", "-eo", "pipefail", "-c"}.run(t, `
		export VARVE_SERVER=127.0.0.1:4430
		records() { head -c 75000000 /dev/urandom | base64 -w 100000; }
		stream() {
			records | varve append load/$1
			for pass in 1 2 3; do test "$(varve read load/$1 --from start | wc -c)" = 100001000; done
		}
		for i in 1 2 3 4; do stream $i & jobs="${jobs-} $!"; done
		for job in $jobs; do wait $job; done`)
	p.run(t, "healthcheck", "run", "small")
	p.run(t, "stop", "--time=120", "small")
	if code := p.run(t, "inspect", "--format={{.State.ExitCode}}", "small"); code != "0" {
		t.Errorf("exit code after SIGTERM = %s, want 0", code)
	}
}
