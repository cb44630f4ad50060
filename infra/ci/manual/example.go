package manual

import (
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// A Language is the mark of a code block whose code runs as it stands. Blocks that do not end by
// themselves, or that need a compiler, are marked "py" or "ts" instead.
type Language string

// The languages that [Example.Run] can run.
const (
	Shell      Language = "sh"
	Python     Language = "python"
	JavaScript Language = "js"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	// sharedOutput matches the output of an example that a page shows in all three languages.
	sharedOutput = regexp.MustCompile("(?s)Each version prints:\n\n```text\n(.*?)```")
)

// An Example is the blocks of one language on one page. They run in order as one program, so a
// block may use what an earlier one has created.
type Example struct {
	Page     string // The path from the repository's root.
	Language Language
	Blocks   []string
	Output   string // Unless it is empty, the program must print exactly this.
}

// Blocks returns the code of the blocks with the given mark, in the order of the page.
func Blocks(page, mark string) []string {
	var blocks []string
	for _, match := range codeBlock.FindAllStringSubmatch(page, -1) {
		if match[1] == mark {
			blocks = append(blocks, match[2])
		}
	}
	return blocks
}

// Pages returns the text of the README and of each page of the manual in a source tree, by path.
func Pages(source fs.FS) (map[string]string, error) {
	paths, err := fs.Glob(source, "*/docs/*.md")
	if err != nil {
		return nil, err
	}
	pages := map[string]string{}
	for _, path := range append(paths, "README.md") {
		text, err := fs.ReadFile(source, path)
		if err != nil {
			return nil, err
		}
		pages[path] = string(text)
	}
	return pages, nil
}

// Examples returns the examples of a language in the result of [Pages], sorted by page. It fails if the
// README has none, so that a caller cannot pass by running nothing.
func Examples(pages map[string]string, language Language) ([]Example, error) {
	if len(Blocks(pages["README.md"], string(language))) == 0 {
		return nil, fmt.Errorf("README.md has no block marked %q", language)
	}
	var examples []Example
	for path, text := range pages {
		e := Example{Page: path, Language: language, Blocks: Blocks(text, string(language))}
		if len(e.Blocks) == 0 || !e.standsAlone() {
			continue
		}
		if language != Shell {
			for _, match := range sharedOutput.FindAllStringSubmatch(text, -1) {
				e.Output += match[1]
			}
		}
		examples = append(examples, e)
	}
	slices.SortFunc(examples, func(a, b Example) int { return strings.Compare(a.Page, b.Page) })
	return examples, nil
}

// standsAlone is false for the programs that need a browser, generated code or several terminals.
func (e Example) standsAlone() bool {
	if e.Language == Shell {
		return true
	}
	others := []string{"http.md", "protocols.md", "push.md", "tutorial.md"}
	return !slices.Contains(others, strings.TrimPrefix(e.Page, "services/docs/"))
}
