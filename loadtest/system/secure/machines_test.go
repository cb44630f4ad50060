//go:build system && linux

package secure

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
)

// machines stands in for the workstation and the hosts of the deployment guide. Each host is a directory and a
// loopback address. The scripts in testdata/bin replace ssh, dpkg and systemd.
type machines struct {
	*site
	subnet string
	store  *minio.Server
	env    []string

	mu      sync.Mutex
	running map[string]*cluster.Broker
}

func newMachines(t *testing.T) *machines {
	m := &machines{
		site: &site{T: t, dir: t.TempDir()}, running: map[string]*cluster.Broker{},
		subnet: fmt.Sprintf("127.%d.%d.", 100+rand.IntN(100), rand.IntN(256)),
	}
	m.certs = m.path("work", "certs")
	m.store = must(t, func() (*minio.Server, error) { return minio.Start(t.Context(), minio.Options{Dir: t.TempDir()}) })
	t.Cleanup(m.store.Kill)
	check(t, m.store.MakeBucket(t.Context(), "my-backups"))
	check(t, m.store.MakeBucket(t.Context(), "my-drills"))
	m.useBucket("first")

	mux := http.NewServeMux()
	mux.HandleFunc("POST /{machine}/{action}", func(_ http.ResponseWriter, r *http.Request) {
		m.systemctl(r.PathValue("action"), r.PathValue("machine"))
	})
	systemd := httptest.NewServer(mux)
	t.Cleanup(func() {
		systemd.Close()
		if pid, err := os.ReadFile(m.path("work", "drill", "pid")); err == nil { // A drill has failed.
			_ = exec.Command("sh", "-c", "kill -9 "+string(pid)).Run()
		}
		for name, b := range m.running {
			b.Kill()
			if log := b.Output(); t.Failed() {
				t.Logf("the end of the log of %s:\n%s", name, log[max(0, len(log)-4000):])
			}
		}
	})
	check(t, os.Mkdir(m.path("work"), 0o700))
	check(t, os.Symlink(cluster.Binary(t), m.path("varve")))
	scripts := must(t, func() (string, error) { return filepath.Abs("testdata/bin") })
	m.env = append(m.store.Env(), "PATH="+scripts+":"+os.Getenv("PATH"), "HOME="+m.dir, "SITE="+m.dir,
		"SYSTEMD="+systemd.URL, "AWS_EC2_METADATA_DISABLED=true")
	return m
}

func (m *machines) path(parts ...string) string { return filepath.Join(m.dir, filepath.Join(parts...)) }

func (m *machines) address(name string) string { return m.subnet + name[1:] + ":4400" }

// useBucket puts a new, empty bucket behind the guide's my-bucket.
func (m *machines) useBucket(name string) {
	check(m, m.store.MakeBucket(m.Context(), name))
	script := fmt.Sprintf(`s|b\([0-9]\)\.example\.com|%s\1|g; s|my-bucket|%s|; s|region=eu-west-1|endpoint=%s|`, m.subnet, name, m.store.Endpoint())
	script += "; s|127.0.0.1:4410$|" + m.subnet + "9:4410|" // the broker of a drill
	check(m, os.WriteFile(m.path("addresses.sed"), []byte(script+"\n"), 0o600))
}

// usePackage makes varve.deb install a binary.
func (m *machines) usePackage(binary string) {
	check(m, os.WriteFile(m.path("work", "varve.deb"), []byte(binary), 0o600))
}

// systemctl returns when the process has started, as systemd does, and not when it serves.
func (m *machines) systemctl(action, name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b := m.running[name]; b != nil && action != "enable" {
		if err := b.Stop(); err != nil {
			m.Errorf("stopping %s: %v", name, err)
		}
		delete(m.running, name)
	}
	if m.running[name] == nil && action != "disable" {
		m.running[name] = &cluster.Broker{Options: server.Options{
			Binary: m.path(name, "varve"), Args: []string{"server", "--config", m.path(name, "etc", "varve.yaml"), cluster.SmallLogFiles},
			Env: m.env, Address: m.address(name), Log: m.path(name + ".log"), Ready: 2 * cluster.Patience,
			TLS: &tls.Config{InsecureSkipVerify: true}, // for the health check only
		}}
		if binary, _ := os.Readlink(m.path(name, "varve")); binary == cluster.Binary(m) {
			m.running[name].AddFlags("--kafka-listen", m.kafkaAddress(name))
		}
		m.running[name].Start()
	}
}

func (m *machines) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.running))
}

// destroy replaces machines with empty ones.
func (m *machines) destroy(names ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range names {
		if b := m.running[name]; b != nil {
			b.Kill()
		}
		delete(m.running, name)
		check(m, os.RemoveAll(m.path(name)))
	}
}

// shell runs commands on the workstation, and returns their output.
func (m *machines) shell(script string) string {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = m.path("work"), m.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.Fatalf("%s\nfailed: %v\n%s", script, err, out)
	}
	return string(out)
}
