//go:build deploy && system

package deploy_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/deploy"
	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/conda"
)

const (
	// workVariable names the directory of the built files. It is set inside the namespaces.
	workVariable = "VARVE_TEST_DEPLOY_DIR"
	// kubeletVariable is set inside the further namespaces of TestKubelet.
	kubeletVariable = "VARVE_TEST_KUBELET"
	testVersion     = "1.2.3-rc.1"
	image           = "localhost/varve:dev"
	minioImage      = "localhost/varve-minio:dev"
	// patience bounds each wait. It is long, because the tests assert no times.
	patience = 4 * time.Minute
)

// TestMain builds what needs the module proxy, and then runs the tests again in new network, mount
// and process namespaces. They can use fixed ports there, and no container outlives them.
func TestMain(m *testing.M) {
	if os.Getenv(kubeletVariable) != "" {
		os.Exit(m.Run())
	}
	var err error
	if os.Getenv(workVariable) == "" {
		err = runIsolated(context.Background())
	} else if err = prepareNamespaces(context.Background()); err == nil {
		err = runWithResolver(m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runWithResolver runs the tests beside a DNS server that knows no name. Podman's own server answers
// for running containers, and passes all other queries to this one.
func runWithResolver(m *testing.M) error {
	conn, err := net.ListenPacket("udp", "192.0.2.53:53")
	if err != nil {
		return err
	}
	var resolver sync.WaitGroup
	resolver.Go(func() {
		for message := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(message)
			if err != nil {
				return
			}
			// The answer is the query with the flags of a recursive response, and the code NXDOMAIN.
			message[2], message[3] = 0x81, 0x83
			_, _ = conn.WriteTo(message[:n], from)
		}
	})
	code := m.Run()
	err = conn.Close()
	resolver.Wait()
	if code != 0 {
		return errors.New("the deployment tests failed")
	}
	return err
}

// work returns a path in the directory of the built files.
func work(names ...string) string {
	return filepath.Join(append([]string{os.Getenv(workVariable)}, names...)...)
}

func runIsolated(ctx context.Context) error {
	if os.Getuid() != 0 {
		return errors.New("the deployment tests create namespaces and containers: run them as root")
	}
	for _, program := range []string{"podman", "runc", "ip", "curl", "kcat", "systemd-analyze"} {
		if _, err := apt.Find(program); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp("", "varve-deploy-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := errors.Join(os.Setenv(workVariable, dir), os.Chdir("../..")); err != nil {
		return err
	}
	if err := build(ctx); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// The shell is the namespace's first process, and reaps the processes that podman leaves behind.
	args := []string{"--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", `"$@"; exit $?`, "sh", self}
	args = append(args, "-test.parallel=16") // The tests mostly wait, so more of them run than there are processors.
	command := exec.CommandContext(ctx, "unshare", append(args, os.Args[1:]...)...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	return command.Run()
}

func build(ctx context.Context) error {
	release, err := deploy.NewRelease(ctx, testVersion)
	if err != nil {
		return err
	}
	native := deploy.Platform{OS: runtime.GOOS, Arch: runtime.GOARCH}
	return together(
		func() error { return release.Dist(ctx, []deploy.Platform{native}, work("dist"), func(string) {}) },
		func() error {
			// The image is last, so that it finds the packages which Dist has compiled in the meantime.
			return errors.Join(release.StageMinIO(ctx, work("minio")), fetchDefinitions(ctx), listPackages(ctx),
				release.StageImage(ctx, runtime.GOARCH, "", work("image")))
		},
	)
}

// together runs steps at the same time, and joins their errors.
func together(steps ...func() error) error {
	errs := make([]error, len(steps))
	var running sync.WaitGroup
	for i, step := range steps {
		running.Go(func() { errs[i] = step() })
	}
	running.Wait()
	return errors.Join(errs...)
}

// fetchDefinitions copies the custom resource definitions that the chart uses from their Go modules.
func fetchDefinitions(ctx context.Context) error {
	var all []byte
	for module, files := range map[string][]string{
		"github.com/cert-manager/cert-manager@v1.19.1":               {"deploy/crds/cert-manager.io_certificates.yaml", "deploy/crds/cert-manager.io_issuers.yaml"},
		"github.com/prometheus-operator/prometheus-operator@v0.85.0": {"example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml"},
	} {
		out, err := exec.CommandContext(ctx, "go", "-C", work(), "mod", "download", "-json", module).Output()
		var downloaded struct{ Dir string }
		if err := errors.Join(err, json.Unmarshal(out, &downloaded)); err != nil {
			return fmt.Errorf("go mod download %s: %w\n%s", module, err, out)
		}
		for _, name := range files {
			text, err := os.ReadFile(filepath.Join(downloaded.Dir, name))
			if err != nil {
				return err
			}
			all = fmt.Appendf(all, "---\n%s\n", text)
		}
	}
	return writeFiles(work("definitions"), map[string]string{
		"Chart.yaml": "apiVersion: v2\nname: definitions\nversion: 1.0.0\n", "crds/all.yaml": string(all),
	})
}

// prepareNamespaces gives podman its own state, and builds the images.
func prepareNamespaces(ctx context.Context) error {
	err := writeFiles(work(), map[string]string{
		// Runc and these limits work where the hard limits are low and the cgroups are of both versions.
		"containers.conf": fmt.Sprintf(`[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = %q
`, work("networks")),
		"storage.conf":       fmt.Sprintf("[storage]\ndriver = \"overlay\"\ngraphroot = %q\nrunroot = \"/run/storage\"\n", work("storage")),
		"resolv.conf":        "nameserver 192.0.2.53\n",
		"config/config.json": "{}",
	})
	if err != nil {
		return err
	}
	for name, value := range map[string]string{
		"CONTAINERS_CONF": work("containers.conf"), "CONTAINERS_STORAGE_CONF": work("storage.conf"),
		"XDG_CONFIG_HOME": work("config"), "DOCKER_CONFIG": work("config"), "HELM_CACHE_HOME": work("cache"),
		"PATH": work("usr", "bin") + ":" + os.Getenv("PATH"),
	} {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	out, err := exec.CommandContext(ctx, "sh", "-ec", `
		tar -C "$1" -xf "$1/image/rootfs.tar" usr/bin/varve
		ip link set lo up
		ip address add 192.0.2.53/32 dev lo
		mount --bind "$0" /etc/resolv.conf
		mount -t tmpfs tmpfs /run
		mount -t tmpfs tmpfs /dev/shm
		[ -e /etc/resolv.conf ] || install -D "$0" "$(readlink -m /etc/resolv.conf)"`, work("resolv.conf"), work()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("prepare the namespaces: %w\n%s", err, out)
	}
	return errors.Join(
		deploy.BuildImage(ctx, "podman", runtime.GOARCH, work("image"), image),
		deploy.BuildImage(ctx, "podman", runtime.GOARCH, work("minio"), minioImage),
	)
}

func writeFiles(dir string, files map[string]string) error {
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// A command is a program with its first arguments.
type command []string

func (c command) with(args ...string) command { return append(c[:len(c):len(c)], args...) }

// try runs the command and returns its standard output. The error includes all that it printed.
func (c command) try(input string, args ...string) (string, error) {
	return c.tryFor(patience, input, args...)
}

func (c command) tryFor(limit time.Duration, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c = c.with(args...)
	var errs bytes.Buffer
	process := exec.CommandContext(ctx, c[0], c[1:]...)
	process.Stdin, process.Stderr, process.WaitDelay = strings.NewReader(input), &errs, patience
	out, err := process.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%.4000s%s", strings.Join(c, " "), err, out, &errs)
	}
	return string(out), err
}

// run is try for a command that must succeed.
func (c command) run(t *testing.T, args ...string) string {
	t.Helper()
	defer noteSlow(t, time.Now(), c.with(args...))
	out, err := c.try("", args...)
	check(t, err)
	return strings.TrimSpace(out)
}

// refuses checks that the command fails with an error that contains want.
func (c command) refuses(t *testing.T, want string, args ...string) {
	t.Helper()
	// The first line of the error repeats the arguments.
	_, err := c.try("", args...)
	if _, printed, _ := strings.Cut(fmt.Sprint(err), "\n"); err == nil || !strings.Contains(printed, want) {
		t.Errorf("%v: error = %v, want one that contains %q", c.with(args...), err, want)
	}
}

// await repeats the command until it succeeds and prints want.
func (c command) await(t *testing.T, want string, args ...string) {
	t.Helper()
	defer noteSlow(t, time.Now(), c.with(args...))
	eventually(t, func() error {
		out, err := c.try("", args...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%v printed %q, want it to contain %q", c.with(args...), out, want)
		}
		return err
	})
}

// noteSlow logs a step that took long, which shows where a slow run spent its time.
func noteSlow(t *testing.T, began time.Time, c command) {
	if took := time.Since(began); took > 3*time.Second {
		t.Logf("%v: %.120s", took.Round(time.Second), strings.Join(c, " "))
	}
}

// background starts the command, and ends it with the test.
func (c command) background(t *testing.T, args ...string) {
	t.Helper()
	c = c.with(args...)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check(t, err)
	process := exec.Command(c[0], c[1:]...)
	process.Stdout, process.Stderr = log, log
	check(t, errors.Join(process.Start(), log.Close()))
	t.Cleanup(func() {
		_ = process.Process.Kill()
		_ = process.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s ended with:\n%s", c[0], text[max(0, len(text)-2000):])
		}
	})
}

func eventually(t *testing.T, attempt func() error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		if err := attempt(); err == nil {
			return
		} else if time.Since(began) > patience {
			t.Fatal(err)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func installed(t *testing.T, p conda.Program) command {
	t.Helper()
	path, err := p.Find()
	check(t, err)
	return command{path}
}
