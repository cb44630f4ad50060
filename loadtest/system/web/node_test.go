//go:build web && system

package web

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/apt"
)

// scriptLimit bounds a script, so that one that hangs fails with its output.
const scriptLimit = 15 * time.Minute

// A project is a temporary copy of testdata, with the packages of one of its folders.
type project struct {
	root string // The copy of testdata. It holds node_modules.
	dir  string // The copy of the folder, where scripts run.
}

func newProject(t testing.TB, folder string) project {
	t.Helper()
	root := t.TempDir()
	check(t, os.CopyFS(root, os.DirFS("testdata")))
	check(t, os.Symlink(filepath.Join(install(t, filepath.Join("testdata", folder)), "node_modules"), filepath.Join(root, "node_modules")))
	return project{root: root, dir: filepath.Join(root, folder)}
}

// installing makes parallel tests wait for one installation instead of repeating it.
var installing sync.Mutex

// install runs `npm ci` for a folder, and returns the directory that holds the
// result. The directory is cached under the checksum of the manifest and the lock file.
func install(t testing.TB, folder string) string {
	t.Helper()
	installing.Lock()
	defer installing.Unlock()
	cache, err := os.UserCacheDir()
	check(t, err)
	cache = filepath.Join(cache, "varve", "web")
	check(t, os.MkdirAll(cache, 0o700))
	// The rename at the end keeps an interrupted installation out of the cache.
	work, err := os.MkdirTemp(cache, "install-")
	check(t, err)
	defer func() { _ = os.RemoveAll(work) }()
	var manifests []byte
	for _, name := range []string{"package.json", "package-lock.json"} {
		text, err := os.ReadFile(filepath.Join(folder, name))
		check(t, err)
		check(t, os.WriteFile(filepath.Join(work, name), text, 0o600))
		manifests = append(manifests, text...)
	}
	sum := sha256.Sum256(manifests)
	dir := filepath.Join(cache, fmt.Sprintf("%s-%x", filepath.Base(folder), sum[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	command := exec.CommandContext(t.Context(), find(t, "npm"), "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", "--fetch-retries=5")
	command.Dir = work
	run(t, command)
	if err := os.Rename(work, dir); !os.IsExist(err) { // Another run may have finished first.
		check(t, err)
	}
	return dir
}

// program returns the path of a program that one of the project's packages provides. It is an
// argument for node.
func (p project) program(name string) string {
	return filepath.Join(p.root, "node_modules", ".bin", name)
}

// node returns a command that runs Node.js in the project's folder. The script finds the cluster,
// which may be nil, through cluster.mjs.
func (p project) node(t testing.TB, c *cluster, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), scriptLimit)
	t.Cleanup(cancel)
	command := exec.CommandContext(ctx, find(t, "node"), args...)
	command.Dir = p.dir
	// After SIGINT, Playwright closes its browsers and exits.
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGINT) }
	command.WaitDelay = time.Minute
	chromium, _ := apt.Find("chromium") // Few scripts need it, and browser.mjs reports that it is missing.
	command.Env = append(os.Environ(), "NO_COLOR=1", "CHROMIUM="+chromium)
	if c != nil {
		brokers, err := json.Marshal(c.brokers)
		check(t, err)
		command.Env = append(command.Env, "VARVE_BROKERS="+string(brokers), "VARVE_TOKEN="+c.token, "NODE_EXTRA_CA_CERTS="+c.caFile)
	}
	return command
}

func find(t testing.TB, program string) string {
	t.Helper()
	path, err := apt.Find(program)
	check(t, err)
	return path
}
