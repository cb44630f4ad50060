package run

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// parseMapping parses a YAML file that holds one mapping. It returns nil if the file holds only
// blank lines and comments.
func parseMapping(path string, data []byte) (*yaml.Node, error) {
	if !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
		return nil, fmt.Errorf("%s is not UTF-8 text: save it as UTF-8", path)
	}
	data = blankLine.ReplaceAll(data, []byte("$1"))
	var root *yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil && indentedByTab.Match(data):
			return nil, fmt.Errorf("%s: %s; indent with spaces, not tabs", path, strings.TrimPrefix(err.Error(), "yaml: "))
		case err != nil:
			return nil, fmt.Errorf("%s: %s", path, strings.TrimPrefix(err.Error(), "yaml: "))
		case len(document.Content) == 0 || document.Content[0].Tag == "!!null":
		case root != nil:
			return nil, fmt.Errorf("%s: more than one document in the file", path)
		case document.Content[0].Kind != yaml.MappingNode:
			return nil, fmt.Errorf("%s:%d: each line must have the form \"key: value\", with a space after the colon", path, document.Content[0].Line)
		default:
			root = document.Content[0]
		}
	}
}

var (
	// blankLine matches a line of white space. YAML refuses one that starts with a tab.
	blankLine     = regexp.MustCompile(`(?m)^[ \t]+(\r?)$`)
	indentedByTab = regexp.MustCompile(`(?m)^ *\t`)
)

// normalKey returns the spelling by which keys are compared: lower case, with hyphens.
func normalKey(key string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), "_", "-")
}
