package workload

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/varve-io/varve/sdk/textfile"
)

//go:embed examples/*.yaml
var examples embed.FS

// Examples lists the names of the workloads that come with the program.
func Examples() (names []string) {
	entries, _ := examples.ReadDir("examples") // the compiler has seen it
	for _, e := range entries {
		names = append(names, strings.TrimSuffix(e.Name(), ".yaml"))
	}
	return names
}

// Open reads the example of that name, or else the file at that path. The workload is not yet
// resolved, so that defaults follow what the caller changes.
func Open(name string) (Workload, error) {
	text, err := examples.ReadFile("examples/" + name + ".yaml")
	if err != nil {
		text, err = textfile.Read(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Workload{}, fmt.Errorf("%q is neither a file nor one of the examples: %s", name, strings.Join(Examples(), ", "))
	}
	if err != nil {
		return Workload{}, err
	}
	w, err := Parse(text)
	if err != nil {
		return w, fmt.Errorf("%s: %w", name, err)
	}
	if w.Name == "" {
		w.Name = strings.TrimSuffix(filepath.Base(name), filepath.Ext(name))
	}
	return w, nil
}

var (
	// blankLine matches a line of white space. YAML refuses one that starts with a tab.
	blankLine     = regexp.MustCompile(`(?m)^[ \t]*\t[ \t]*(\r?)$`)
	indentedByTab = regexp.MustCompile(`(?m)^ *\t`)
)

// Parse reads one YAML document. It checks fields and their types; [Workload.Resolve] checks
// their values. Letter case matters only in names and descriptions, and durations may be given in
// days and weeks.
func Parse(text []byte) (w Workload, err error) {
	text = blankLine.ReplaceAll(text, []byte("$1"))
	var root *yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case err == io.EOF && root == nil:
			return w, errors.New("the file is empty")
		case err == io.EOF:
			if err = normalize(root, reflect.TypeOf(w), "workload"); err == nil {
				err = root.Decode(&w)
			}
			return w, err
		case err != nil && indentedByTab.Match(text):
			return w, fmt.Errorf("%w; indent with spaces, not tabs", err)
		case err != nil:
			return w, err
		case len(document.Content) == 0 || document.Content[0].ShortTag() == "!!null":
		case root != nil:
			return w, errors.New("the file has more than one document: put each workload in its own file")
		default:
			root = document.Content[0]
		}
	}
}

// YAML is the workload as a file.
func (w Workload) YAML() (string, error) {
	var text strings.Builder
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	err := errors.Join(e.Encode(w), e.Close())
	return text.String(), err
}

// MarshalJSON writes the names and units of the file, so the result is a workload file too.
func (w Workload) MarshalJSON() ([]byte, error) {
	var node yaml.Node
	var fields map[string]any
	if err := errors.Join(node.Encode(w), node.Decode(&fields)); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (w *Workload) UnmarshalJSON(text []byte) (err error) {
	*w, err = Parse(text)
	return err
}
