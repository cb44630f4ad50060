package deploy

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	mainPackage = "./services/varve"
	cliPackage  = "github.com/varve-io/varve/services/internal/cli"
)

// Platform is an operating system and an architecture, as the go command names them.
type Platform struct{ OS, Arch string }

// String returns the platform as OS/ARCH.
func (p Platform) String() string { return p.OS + "/" + p.Arch }

// Platforms lists the platforms of a release. The Windows binary has only the client commands.
func Platforms() []Platform {
	return []Platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}, {"windows", "amd64"}}
}

// ParsePlatform returns the element of [Platforms] that is written as OS/ARCH.
func ParsePlatform(text string) (Platform, error) {
	for _, p := range Platforms() {
		if p.String() == text {
			return p, nil
		}
	}
	return Platform{}, fmt.Errorf("unknown platform %q: choose from %v", text, Platforms())
}

// env returns the variables with which the go command builds a static binary for the platform.
func (p Platform) env() []string {
	return []string{"CGO_ENABLED=0", "GOOS=" + p.OS, "GOARCH=" + p.Arch}
}

func (p Platform) executable() string {
	if p.OS == "windows" {
		return "varve.exe"
	}
	return "varve"
}

// Release identifies the source from which files are built.
type Release struct {
	SDKs    bool      // Dist also builds the wheel and the npm tarball, which needs pip and npm.
	Version string    // A semantic version without the leading v.
	Commit  string    // Empty outside a git checkout.
	Time    time.Time // The time of the commit. All files carry it, so that builds are reproducible.
}

// NewRelease describes the working tree. Without a version, it makes one that sorts by the time of
// the commit and below every numbered release.
func NewRelease(ctx context.Context, version string) (Release, error) {
	r := Release{Version: strings.TrimPrefix(version, "v"), Time: time.Unix(0, 0).UTC()}
	if commit, err := output(ctx, nil, "git", "--git-dir=.git", "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"); err == nil {
		text, err := output(ctx, nil, "git", "--git-dir=.git", "log", "-1", "--no-show-signature", "--format=%ct")
		if err != nil {
			return Release{}, err
		}
		seconds, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return Release{}, fmt.Errorf("time of the commit: %w", err)
		}
		r.Commit, r.Time = commit, time.Unix(seconds, 0).UTC()
	}
	if r.Version == "" {
		r.Version = "0.0.0-" + r.Time.Format("20060102150405")
	}
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$`).MatchString(r.Version) {
		return Release{}, fmt.Errorf("version %q is not a semantic version such as 1.2.3 or 1.2.3-rc.1", version)
	}
	return r, nil
}

// Compile builds the static binary for a platform in dir, and returns its path.
func (r Release) Compile(ctx context.Context, p Platform, dir string) (string, error) {
	path := filepath.Join(dir, p.executable())
	flags := fmt.Sprintf("-ldflags=-s -w -X %[1]s.Version=v%[2]s -X %[1]s.commit=%[3]s", cliPackage, r.Version, r.Commit)
	_, err := output(ctx, p.env(), "go", "build", "-trimpath", "-buildvcs=false", flags, "-o", path, mainPackage)
	return path, err
}

// notices returns the license and notice files of Go and of every module in the platform's binary.
func notices(ctx context.Context, p Platform) ([]byte, error) {
	list, err := output(ctx, p.env(), "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}", mainPackage)
	if err != nil {
		return nil, err
	}
	goroot, err := output(ctx, nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	var all bytes.Buffer
	wanted := regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)([-.](txt|md|mit|apache.*|bsd))?$`)
	for _, line := range slices.Compact(slices.Sorted(strings.SplitSeq("Go "+goroot+"\n"+list, "\n"))) {
		module, dir, _ := strings.Cut(line, " ")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("license of %s: %w", module, err)
		}
		for _, e := range entries {
			if !e.IsDir() && wanted.MatchString(e.Name()) {
				text, err := os.ReadFile(filepath.Join(dir, e.Name()))
				if err != nil {
					return nil, err
				}
				fmt.Fprintf(&all, "==== %s: %s\n\n%s\n", module, e.Name(), text)
			}
		}
	}
	return all.Bytes(), nil
}

// output runs a program with additional environment variables, and returns its trimmed output.
func output(ctx context.Context, env []string, program string, args ...string) (string, error) {
	var errs bytes.Buffer
	command := exec.CommandContext(ctx, program, args...)
	command.Env, command.Stderr = append(os.Environ(), env...), &errs
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &errs)
	}
	return strings.TrimSpace(string(out)), err
}
