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

// sharedOutput matches the output of an example that a page shows in all three languages.
var sharedOutput = regexp.MustCompile("(?s)Each version prints:\n\n```text\n(.*?)```")

// manual runs the blocks of each language in a page as one program. Blocks that do not end by themselves, or that need
// a compiler, are marked "py" or "ts" instead. If the page has shared outputs, the program must print exactly those.
func (s installedSDKs) manual(t *testing.T) {
	programs := map[string]func(testing.TB, ...string) *exec.Cmd{"python": s.python, "js": s.javascript}
	for _, example := range [][2]string{
		{"README.md", "python"}, {"README.md", "js"}, {"services/docs/python.md", "python"}, {"services/docs/typescript.md", "js"},
		{"services/docs/groups.md", "python"}, {"services/docs/groups.md", "js"},
		{"services/docs/queues.md", "python"}, {"services/docs/queues.md", "js"},
		{"services/docs/tables.md", "python"}, {"services/docs/tables.md", "js"},
	} {
		name, language := example[0], example[1]
		page, err := os.ReadFile("../../../" + name)
		check(t, err)
		c, source := startCluster(t, clusterOptions{size: 1, flags: []string{"--auto-create", "--push-allow=127.0.0.1"}}), ""
		addresses := strings.NewReplacer("localhost:4400", c.brokers[0].process.Options.Address, "localhost:8000", freeAddress(t))
		for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
			source += addresses.Replace(block[1])
		}
		if source == "" {
			t.Fatalf("%s has no example in %s", name, language)
		}
		check(t, os.WriteFile(filepath.Join(s.dir, "manual."+language), []byte(source), 0o600))
		command := programs[language](t, "manual."+language)
		command.Env = append(command.Environ(), "VARVE_BINARY="+varve)
		var got, stderr strings.Builder
		command.Stdout, command.Stderr = &got, &stderr
		if err := command.Run(); err != nil {
			t.Fatalf("the %s examples of %s: %v\n%s%s", language, name, err, &got, &stderr)
		}
		want := ""
		for _, output := range sharedOutput.FindAllStringSubmatch(string(page), -1) {
			want += output[1]
		}
		if want != "" && got.String() != want {
			t.Errorf("the %s examples of %s printed:\n%swant:\n%s", language, name, &got, want)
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
