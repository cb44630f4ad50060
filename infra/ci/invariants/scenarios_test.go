package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestScenariosAreDefinedAndCited(t *testing.T) {
	text, err := os.ReadFile("scenarios.txt")
	if err != nil {
		t.Fatal(err)
	}
	defined := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		if !publicCase.MatchString(words[0]) || len(words) == 1 || defined[words[0]] {
			t.Errorf("scenarios.txt has the line %q, want a unique id and its definition", line)
		}
		defined[words[0]] = true
	}

	const root = "../../.."
	files, err := exec.Command("git", "-C", root, "ls-files", "--cached", "--others", "--exclude-standard", "*_test.go", ":!infra/ci/invariants").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	// An id is a word, or a part of a test's name between underscores.
	word := regexp.MustCompile(`[A-Za-z0-9]+`)
	citation := regexp.MustCompile(`^(?:Test|Fuzz)?(B[0-9]{2,3})$`)
	cited := map[string]bool{}
	for file := range strings.FieldsSeq(string(files)) {
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range word.FindAll(source, -1) {
			if m := citation.FindSubmatch(w); m != nil {
				cited[string(m[1])] = true
				if !defined[string(m[1])] {
					t.Errorf("%s cites %s: define it in scenarios.txt", file, m[1])
				}
			}
		}
	}
	for id := range defined {
		if !cited[id] {
			t.Errorf("no test cites %s: remove it from scenarios.txt", id)
		}
	}
}
