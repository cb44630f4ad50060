package example_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const manual = "../../services/docs/"

// sharedOutput matches the output of an example that a page shows in all three languages.
const sharedOutput = "(?s)Each version prints:\n\n```text(\n.*?)```"

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// excerpts returns the first group of each match in a file. There must be a match.
func excerpts(t *testing.T, path, pattern string) (found []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, path), -1) {
		found = append(found, match[1])
	}
	if len(found) == 0 {
		t.Fatalf("nothing in %s matches %q", path, pattern)
	}
	return found
}

// Every block of Go code in the guides and the package comment is an excerpt of an example, so it
// compiles and runs. So is the output that directly follows a block.
func TestGuideQuotesTheExamples(t *testing.T) {
	margin := regexp.MustCompile(`(?m)^[\t ]*(//( Output:)?[\t ]*)?`)
	files, err := filepath.Glob("../example*_test.go")
	check(t, err)
	var examples string
	for _, file := range files {
		examples += margin.ReplaceAllString(read(t, file), "")
	}
	for _, c := range []struct{ path, pattern string }{
		{manual + "sdks.md", "(?s)```go(\n.*?)```"},
		{manual + "sdks.md", "(?s)```\n\n```text(\n.*?)```"},
		{manual + "transactions.md", "(?s)```go(\n.*?)```"},
		{manual + "groups.md", "(?s)```go(\n.*?)```"},
		{manual + "groups.md", sharedOutput},
		{manual + "queues.md", "(?s)```go(\n.*?)```"},
		{manual + "queues.md", sharedOutput},
		{manual + "tables.md", "(?s)```go(\n.*?)```"},
		{manual + "tables.md", sharedOutput},
		{"../doc.go", "(\n(?://\t.*\n)+)"},
	} {
		for _, block := range excerpts(t, c.path, c.pattern) {
			if block != pipeline(t) && !strings.Contains(examples, margin.ReplaceAllString(block, "")) {
				t.Errorf("this block of %s is in no example:%s", c.path, block)
			}
		}
	}
}

// A documentation site shows an example only if its name fits an identifier. It shows a whole
// program only if the example uses nothing from another file.
func TestExamplesAreShownAsPrograms(t *testing.T) {
	paths, err := filepath.Glob("../*.go")
	check(t, err)
	positions := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		file, err := parser.ParseFile(positions, path, nil, parser.ParseComments)
		check(t, err)
		files = append(files, file)
	}
	written := len(doc.Examples(files...))
	p, err := doc.NewFromFiles(positions, files, "github.com/varve-io/varve/sdk")
	check(t, err)
	shown, functions := p.Examples, p.Funcs
	for _, typ := range p.Types {
		shown = append(shown, typ.Examples...)
		functions = append(append(functions, typ.Funcs...), typ.Methods...)
	}
	for _, f := range functions {
		shown = append(shown, f.Examples...)
	}
	if written == 0 || len(shown) != written {
		t.Errorf("%d of %d examples belong to an identifier, want all", len(shown), written)
	}
	for _, e := range shown {
		if e.Play == nil || e.Output == "" {
			t.Errorf("Example%s must have an output, and use no helper from another file", e.Name)
		}
	}
}
