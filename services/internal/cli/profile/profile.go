package profile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/lockedfile"
	"go.yaml.in/yaml/v3"

	"github.com/varve-io/varve/sdk/textfile"
)

// Context holds the settings for connecting to one cluster.
type Context struct {
	Server      string         `yaml:"server"` // addresses, separated by commas
	Description string         `yaml:"description,omitempty"`
	Token       string         `yaml:"token,omitempty"`
	TokenFile   string         `yaml:"token-file,omitempty"`
	CA          string         `yaml:"ca,omitempty"` // the path of a PEM file
	Login       *Login         `yaml:"login,omitempty"`
	Other       map[string]any `yaml:",inline"`
}

// Login is a sign-in at the cluster's identity provider.
type Login struct {
	Token        string    `yaml:"token"`
	RefreshToken string    `yaml:"refresh-token,omitempty"`
	Renew        time.Time `yaml:"renew"`
	Expires      time.Time `yaml:"expires"`
}

// File is the content of the contexts file.
type File struct {
	Current  string             `yaml:"current,omitempty"` // empty if no context is selected
	Contexts map[string]Context `yaml:"contexts"`
	Other    map[string]any     `yaml:",inline"`
}

// Path returns the location of the contexts file, in the user's configuration directory.
func Path() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot locate the saved contexts: %w", err)
	}
	return filepath.Join(dir, "varve", "contexts.yaml"), nil
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$`)

// CheckName returns an error if name cannot be the name of a context.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is not a valid context name: use up to 63 letters, digits and . _ @ -, starting with a letter or digit", name)
	}
	return nil
}

// Names returns the names of all contexts in order.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

// Get returns a context. The error lists the contexts that exist.
func (f *File) Get(name string) (Context, error) {
	c, ok := f.Contexts[name]
	switch {
	case ok:
		return c, nil
	case len(f.Contexts) == 0:
		return c, fmt.Errorf("context %q does not exist, and no contexts are saved", name)
	default:
		return c, fmt.Errorf("context %q does not exist; the saved contexts are %s", name, strings.Join(f.Names(), ", "))
	}
}

// Load reads the file at path. If this user has no such file, there are no contexts.
func Load(path string) (*File, error) {
	f := &File{}
	// A service account often has a home directory that it cannot enter, or that is no directory.
	if _, err := os.Lstat(path); err == nil {
		data, err := textfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read the saved contexts: %w", err)
		}
		if err := yaml.Unmarshal(data, f); err != nil {
			return nil, fmt.Errorf("cannot parse the saved contexts in %s: %s; correct or remove the file", path, strings.Join(strings.Fields(err.Error()), " "))
		}
	}
	if f.Contexts == nil {
		f.Contexts = map[string]Context{}
	}
	return f, nil
}

// Update applies change to the file at path and saves the result, unless change fails.
func Update(path string, change func(*File) error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("cannot save contexts: %w", err)
	}
	unlock, err := lockedfile.MutexAt(path + ".lock").Lock()
	if err != nil {
		return fmt.Errorf("cannot save contexts: %w", err)
	}
	defer unlock()
	f, err := Load(path)
	if err != nil {
		return err
	}
	if err := change(f); err != nil {
		return err
	}
	if err := f.save(path); err != nil {
		return fmt.Errorf("cannot save contexts: %w", err)
	}
	return nil
}

func (f *File) save(path string) error {
	data, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	// A symbolic link, as to a repository of configuration files, stays in place.
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), ".contexts-*") // Its mode is 0600.
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temp.Name()) }()
	_, err = temp.Write(data)
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}
