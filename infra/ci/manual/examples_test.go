package manual

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
)

// needsProgram matches an example that needs a program which "make test" may not require.
var needsProgram = regexp.MustCompile(`\b(curl|jq)\b`).MatchString

// TestExamples runs each page up to its first example that needs another program.
// TestExamplesWithPrograms runs the rest.
func TestExamples(t *testing.T) {
	runPages(t, func(blocks []string) []string {
		if i := slices.IndexFunc(blocks, needsProgram); i >= 0 {
			return blocks[:i]
		}
		return blocks
	})
}

// runPages runs the shell examples that choose selects from each page.
func runPages(t *testing.T, choose func(blocks []string) []string) {
	scripts := map[string]string{}
	for _, page := range pages(t, "README.md", "*/docs/*.md") {
		var blocks []string
		for _, m := range codeBlock.FindAllStringSubmatch(read(t, page), -1) {
			if m[1] == "sh" {
				blocks = append(blocks, m[2])
			}
		}
		if blocks = choose(blocks); len(blocks) > 0 {
			scripts[page] = strings.Join(blocks, "\n")
		}
	}
	if scripts["README.md"] == "" {
		t.Fatal("README.md has no shell examples")
	}
	for page, script := range scripts {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			runScript(t, cluster.Binary(t), script)
		})
	}
}

func runScript(t *testing.T, binary, script string) {
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	state := t.TempDir()
	dev := cluster.Dev(binary, address, filepath.Join(state, "log"), "--data", filepath.Join(state, "data"), cluster.SmallLogFiles)
	if err := dev.Up(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer dev.Kill()

	// The output goes to a file, so that a command in the background cannot hold up the shell's end.
	output, err := os.Create(filepath.Join(state, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = output.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	script = strings.NewReplacer("localhost:4400", address, "127.0.0.1:4400", address).Replace(script)
	shell := exec.CommandContext(ctx, "sh", "-exc", script)
	shell.Dir, shell.Stdout, shell.Stderr = t.TempDir(), output, output
	shell.Env = []string{
		"PATH=" + filepath.Dir(binary) + string(os.PathListSeparator) + os.Getenv("PATH"),
		"HOME=" + t.TempDir(), "VARVE_SERVER=" + address, "AWS_EC2_METADATA_DISABLED=true",
	}
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err = shell.Run()
	if shell.Process != nil {
		_ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL)
	}
	text, _ := os.ReadFile(output.Name())
	if err != nil {
		t.Fatalf("the last command below failed: %v\n%s", err, text)
	}
	t.Logf("%s", text)
}
