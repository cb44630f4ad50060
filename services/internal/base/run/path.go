package run

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// locationAnnotation marks a flag whose value is a path or a bucket's URL.
const locationAnnotation = "varve-location"

// MarkPaths declares flags to be paths, for [ExpandPaths].
func MarkPaths(flags *pflag.FlagSet, names ...string) { markLocations(flags, "path", names) }

// MarkBuckets declares flags to be URLs of buckets, for [ExpandPaths].
func MarkBuckets(flags *pflag.FlagSet, names ...string) { markLocations(flags, "bucket", names) }

func markLocations(flags *pflag.FlagSet, kind string, names []string) {
	for _, name := range names {
		if err := flags.SetAnnotation(name, locationAnnotation, []string{kind}); err != nil {
			panic(err) // The program names a flag that it has not defined.
		}
	}
}

// IsPath reports whether a flag was marked with [MarkPaths].
func IsPath(f *pflag.Flag) bool { return slices.Contains(f.Annotations[locationAnnotation], "path") }

// ExpandPaths applies [ExpandPath] to every marked flag, and to the path of a dir: URL. It returns
// the warnings. The error is a [UsageError].
func ExpandPaths(flags *pflag.FlagSet) (warnings []string, err error) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Annotations[locationAnnotation] == nil || err != nil {
			return
		}
		expand := expandBucket
		if IsPath(f) {
			expand = ExpandPath
		}
		var value, warning string
		if value, warning, err = expand(f.Value.String()); err == nil {
			err = f.Value.Set(value)
		}
		if err != nil {
			err = &UsageError{fmt.Errorf("--%s: %w", f.Name, err)}
		} else if warning != "" {
			warnings = append(warnings, fmt.Sprintf("--%s: %s", f.Name, warning))
		}
	})
	return warnings, err
}

// ExpandPath replaces a leading ~, ~USER or $HOME with the home directory, as a shell would have,
// and drops the carriage return that a file of environment variables may leave at the end.
//
// The first release took such paths literally and may have stored data there. If the literal path
// holds data, ExpandPath returns it as an absolute path, with a warning.
func ExpandPath(path string) (expanded, warning string, err error) {
	expanded, err = expandHome(strings.TrimSuffix(path, "\r"))
	if err == nil && expanded == path || !holdsData(path) {
		return expanded, "", err
	}
	literal, err := filepath.Abs(path)
	return literal, fmt.Sprintf("%q is used literally, because %q already holds data; to keep it, configure that path, or stop the server and move it to %s",
		path, literal, cmp.Or(expanded, "the home directory")), err
}

func expandHome(path string) (string, error) {
	first, rest, _ := strings.Cut(path, "/")
	if first == "~" || first == "$HOME" || first == "${HOME}" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand %s: %w; give an absolute path", path, err)
		}
		return filepath.Join(home, rest), nil
	}
	if name, ok := strings.CutPrefix(first, "~"); ok {
		if u, err := user.Lookup(name); err == nil {
			return filepath.Join(u.HomeDir, rest), nil
		}
	}
	return path, nil
}

// holdsData reports whether path is a file or a directory with entries. A directory that cannot be
// read is assumed to hold data.
func holdsData(path string) bool {
	if !exists(path) {
		return false
	}
	dir, err := os.Open(path)
	if err != nil {
		return true
	}
	defer func() { _ = dir.Close() }()
	_, err = dir.Readdirnames(1)
	return err != io.EOF
}

// expandBucket expands the home directory in dir:~/PATH and dir://~/PATH.
func expandBucket(address string) (expanded, warning string, err error) {
	address = strings.TrimSuffix(address, "\r")
	path, ok := strings.CutPrefix(address, "dir:")
	if !ok {
		return address, "", nil
	}
	first, rest, found := strings.Cut(strings.TrimPrefix(path, "//"), "/")
	home, err := expandHome(first)
	if err != nil || home == first {
		return address, "", err
	}
	if literal, _, _ := strings.Cut(filepath.Join(first, rest), "?"); holdsData(literal) {
		if _, warning, err = ExpandPath(literal); err != nil {
			return "", "", err
		}
		home, err = filepath.Abs(first)
	}
	expanded = (&url.URL{Scheme: "dir", Path: home}).String()
	if found {
		expanded += "/" + rest
	}
	return expanded, warning, err
}
