//go:build web && system

package web

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/ci/manual"
	"github.com/varve-io/varve/infra/deploy"
)

// installedSDKs is a project outside the tree, in which the built packages of both SDKs are installed.
type installedSDKs struct {
	project
	site string // The directory of the Python packages.
}

func installSDKs(t testing.TB, morePython ...string) installedSDKs {
	s := installedSDKs{newProject(t, "sdks"), t.TempDir()}
	check(t, os.WriteFile(filepath.Join(s.dir, "package.json"), []byte(`{"type": "module"}`), 0o600))
	check(t, os.Remove(filepath.Join(s.dir, "package-lock.json"))) // Its packages are in the parent directory.
	check(t, deploy.BuildSDKs(t.Context(), "../../..", func(name string, data []byte) error {
		file := filepath.Join(s.root, name)
		check(t, os.WriteFile(file, data, 0o600))
		if strings.HasSuffix(name, ".whl") {
			pipInstall(t, s.site, append(morePython, file)...)
		} else {
			run(t, commandIn(t, s.dir, "npm", "install", "--prefer-offline", "--no-audit", "--no-fund", file))
		}
		return nil
	}))
	return s
}

func commandIn(t testing.TB, dir, program string, args ...string) *exec.Cmd {
	command := exec.CommandContext(t.Context(), find(t, program), args...)
	command.Dir = dir
	return command
}

func pipInstall(t testing.TB, target string, args ...string) {
	run(t, commandIn(t, ".", "python3", append([]string{"-m", "pip", "install", "--quiet", "--no-compile", "--target", target}, args...)...))
}

func (s installedSDKs) python(t testing.TB, args ...string) *exec.Cmd {
	command := commandIn(t, s.dir, "python3", args...)
	command.Env = append(os.Environ(), "PYTHONPATH="+s.site)
	return command
}

func (s installedSDKs) javascript(t testing.TB, args ...string) *exec.Cmd {
	return s.node(t, nil, args...)
}

// bundle returns the path of a script for browsers, built from a file in the project's folder.
func (s installedSDKs) bundle(t testing.TB, source string) string {
	out := filepath.Join(s.dir, filepath.Dir(source), "bundle.js")
	run(t, s.javascript(t, s.program("esbuild"), source, "--bundle", "--minify", "--format=esm", "--outfile="+out))
	return out
}

// pythonTools returns a directory with the tools that check the Python SDK. It is cached like those of npm.
func pythonTools(t *testing.T) string {
	installing.Lock()
	defer installing.Unlock()
	const requirements = "../../../sdk/python/requirements-dev.txt"
	text, err := os.ReadFile(requirements)
	check(t, err)
	version, err := commandIn(t, ".", "python3", "-VV").Output()
	check(t, err)
	cache, err := os.UserCacheDir()
	check(t, err)
	dir := filepath.Join(cache, "varve", "web", fmt.Sprintf("python-%.6x", sha256.Sum256(append(text, version...))))
	if _, err := os.Stat(dir); err != nil {
		work := fmt.Sprint(dir, "-", os.Getpid())
		pipInstall(t, work, "-r", requirements)
		check(t, os.Rename(work, dir))
	}
	return dir
}

// runInSources runs a script in a git repository that holds a copy of the SDKs, with their tools.
func runInSources(t *testing.T, script string) {
	dir, tools := t.TempDir(), pythonTools(t)
	for _, name := range sourceFiles(t, "sdk/python", "sdk/typescript", "sdk/proto", "sdk/example/jobs") {
		text, err := os.ReadFile(filepath.Join("../../..", name))
		check(t, err)
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	command := commandIn(t, dir, "sh", "-exc", `
		git init -q; git add .; git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -qm sources
		ln -s "$0/node_modules" sdk/typescript`+script, install(t, "../../../sdk/typescript"))
	command.Env = append(os.Environ(), "PYTHONPATH="+tools, "VARVE_BINARY="+varve)
	run(t, command)
}

// The last check shows that pip can install from git.
func TestSDKSources(t *testing.T) {
	t.Parallel()
	runInSources(t, `
		sh sdk/proto/generate-clients.sh; git diff --stat --exit-code
		npm --prefix sdk/typescript run lint
		(cd sdk/python; "$PYTHONPATH/bin/ruff" check; python3 -m mypy --strict --python-version 3.10 varve ../example/jobs/*.py)
		python3 -m pip install --quiet --no-deps --target installed "git+file://$PWD#subdirectory=sdk/python"
		cd installed; python3 -c 'import varve; varve.connect("localhost:1").close()'`)
}

// Each SDK has its own tests for what is particular to its language.
func TestSDKSuites(t *testing.T) {
	t.Parallel()
	runInSources(t, `
		(cd sdk/typescript; npm run build; npm test)
		python3 -m pip install --quiet --no-deps --target installed ./sdk/python
		PYTHONPATH="$PWD/installed:$PYTHONPATH" python3 -m pytest -q sdk/python/tests`)
}

// manual runs the Python and JavaScript examples of the manual with the installed packages.
func (s installedSDKs) manual(t *testing.T) {
	pages, err := manual.Pages(os.DirFS("../../.."))
	check(t, err)
	for _, language := range []manual.Language{manual.Python, manual.JavaScript} {
		examples, err := manual.Examples(pages, language)
		check(t, err)
		for _, e := range examples {
			dir, err := os.MkdirTemp(s.dir, "manual-") // Node.js finds the packages above it.
			check(t, err)
			check(t, e.Run(t.Context(), manual.Setting{Varve: varve, Dir: dir, Env: []string{"PYTHONPATH=" + s.site}}))
		}
	}
}

func (s installedSDKs) eventSource(t *testing.T) {
	page, err := filepath.Abs("../../../services/docs/http.md")
	check(t, err)
	run(t, s.node(t, startCluster(t, clusterOptions{size: 1, flags: []string{"--auto-create", "--allowed-origins=localhost"}}), "eventsource.js", page))
}

func (s installedSDKs) example(t *testing.T) {
	c, address := startCluster(t, clusterOptions{size: 3, secure: true, flags: []string{"--push-allow=127.0.0.1", "--allowed-origins=localhost"}}), freeAddress(t)
	check(t, os.CopyFS(filepath.Join(s.dir, "jobs"), os.DirFS("../../../sdk/example/jobs")))
	s.bundle(t, "jobs/page.js")
	env := []string{"VARVE_SERVER=" + c.urls(), "VARVE_CA=" + c.caFile, "VARVE_TOKEN=" + c.token, "TOKEN_SECONDS=5"}
	startDriver(t, s.python(t, "-u", "jobs/server.py", strings.Split(address, ":")[1]), env...).next() // It says that it is running.
	function := startDriver(t, s.python(t, "jobs/function.py", strings.Split(freeAddress(t), ":")[1]), env...)
	worker := startDriver(t, s.python(t, "jobs/worker.py"), env...)
	run(t, s.node(t, c, "example.js", "http://"+address, fmt.Sprint(worker.process.Pid)))

	// The function sees the job's 60 words in order. It may see some again, because a broker was killed.
	for seen := map[string]bool{}; len(seen) < 60; {
		line, want := function.next(), fmt.Sprintf(`^jobs/output/\w+ %d 'WORD-%[1]d'$`, len(seen))
		if !seen[line] && !regexp.MustCompile(want).MatchString(line) {
			t.Fatalf("the function printed %q, want %s", line, want)
		}
		seen[line] = true
	}
}
