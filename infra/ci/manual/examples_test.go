package manual

import (
	"os"
	"regexp"
	"slices"
	"testing"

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
	all, err := Pages(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	examples, err := Examples(all, Shell)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range examples {
		e.Blocks = choose(e.Blocks)
		if len(e.Blocks) == 0 {
			continue
		}
		t.Run(e.Page, func(t *testing.T) {
			t.Parallel()
			run(t, e)
		})
	}
}

func run(t *testing.T, e Example) {
	t.Helper()
	if err := e.Run(t.Context(), Setting{Varve: cluster.Binary(t), Dir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
}

func TestAFailedCommandOrAnotherOutputFailsAnExample(t *testing.T) {
	t.Parallel()
	for name, e := range map[string]Example{
		"a command that is not the last one fails": {Language: Shell, Blocks: []string{"varve read absent", "true"}},
		"the output differs":                       {Language: Shell, Blocks: []string{"echo a"}, Output: "b\n"},
	} {
		if err := e.Run(t.Context(), Setting{Varve: cluster.Binary(t), Dir: t.TempDir()}); err == nil {
			t.Errorf("%s: the example passed, want an error", name)
		}
	}
}
