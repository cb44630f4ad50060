package run

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/varve-io/varve/sdk/textfile"
)

// EnvPrefix starts the name of every environment variable that sets a flag.
const EnvPrefix = "VARVE_"

// EnvName is the environment variable of a flag: "wal-budget" is
// "VARVE_WAL_BUDGET".
func EnvName(flag string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// Load fills the flags that the command line did not set: first from the environment (lookup,
// usually os.LookupEnv), then from the YAML file at path ("" for none). Call it after the command
// line was parsed. Errors are [UsageError]s and name the variable, or the file and the line.
//
// An environment variable that matches no flag is not an error, because it may be meant for
// another command. An empty variable counts as unset, unless its flag takes text.
func Load(flags *pflag.FlagSet, lookup func(string) (string, bool), path string) error {
	var failed error
	flags.VisitAll(func(f *pflag.Flag) {
		value, ok := lookup(EnvName(f.Name))
		if !ok || f.Changed || failed != nil || value == "" && !strings.HasPrefix(f.Value.Type(), "string") {
			return
		}
		if err := flags.Set(f.Name, value); err != nil {
			failed = &UsageError{fmt.Errorf("environment variable %s: %w", EnvName(f.Name), errors.Unwrap(err))}
		}
	})
	if failed != nil || path == "" {
		return failed
	}
	data, err := textfile.Read(path)
	if err != nil {
		return &UsageError{fmt.Errorf("cannot read the configuration file: %w", err)}
	}
	if err := loadFile(flags, path, data); err != nil {
		return &UsageError{err}
	}
	return nil
}

func loadFile(flags *pflag.FlagSet, path string, data []byte) error {
	root, err := parseMapping(path, data)
	if root == nil {
		return err
	}
	seen := map[string]int{}
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := pair[0], pair[1]
		name := normalKey(key.Value)
		flag := flags.Lookup(name)
		if flag == nil || name == "config" || name == "help" {
			return fmt.Errorf("%s:%d: unknown key %q%s", path, key.Line, key.Value, suggest(flags, name))
		}
		if line, twice := seen[name]; twice {
			return fmt.Errorf("%s:%d: %q was given on line %d already", path, key.Line, key.Value, line)
		}
		seen[name] = key.Line
		text, err := flagText(flag, value)
		if err != nil {
			return fmt.Errorf("%s:%d: %s: %w", path, value.Line, key.Value, err)
		}
		if flag.Changed {
			continue // The command line or the environment has set it.
		}
		if err := flags.Set(name, text); err != nil {
			return fmt.Errorf("%s:%d: %w", path, value.Line, ExplainFlagError(err))
		}
	}
	return nil
}

// flagText converts a value to the text that its flag takes. A list becomes "a,b,c", and a
// mapping "a=1,b=2".
func flagText(flag *pflag.Flag, n *yaml.Node) (string, error) {
	nested := slices.ContainsFunc(n.Content, func(item *yaml.Node) bool { return item.Kind != yaml.ScalarNode || item.Tag == "!!null" })
	var items []string
	switch {
	case n.Tag == "!!null" && n.Value == "~" && IsPath(flag):
		return "", errors.New(`the value is missing, because ~ alone means null in YAML; write "~" in quotes for the home directory`)
	case n.Tag == "!!null":
		return "", errors.New("the value is missing")
	case n.Kind == yaml.ScalarNode:
		return n.Value, nil
	case n.Kind == yaml.SequenceNode && !nested:
		for _, item := range n.Content {
			items = append(items, item.Value)
		}
	case n.Kind == yaml.MappingNode && !nested && strings.HasPrefix(flag.Value.Type(), "stringTo"):
		for pair := range slices.Chunk(n.Content, 2) {
			items = append(items, pair[0].Value+"="+pair[1].Value)
		}
	default:
		return "", errors.New("the value must be a plain value or a list of plain values")
	}
	return strings.Join(items, ","), nil
}

// suggest names the known key that shares the longest beginning.
func suggest(flags *pflag.FlagSet, unknown string) string {
	best, length := "", 2
	flags.VisitAll(func(f *pflag.Flag) {
		if n := common(unknown, f.Name); n > length && !f.Hidden && f.Name != unknown {
			best, length = f.Name, n
		}
	})
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

func common(a, b string) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
