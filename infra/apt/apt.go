package apt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/cenkalti/backoff/v5"
)

// Debian starts a package's services, some on all interfaces, unless a policy forbids it. These
// hooks, which run under apt's lock, put one in place meanwhile if the machine has none. Left
// behind by an interruption, it forbids nothing to anybody else.
const (
	policy = "/usr/sbin/policy-rc.d"
	forbid = `DPkg::Pre-Invoke::=p=` + policy + `; [ -e $p ] || { printf '#!/bin/sh\nexit ${VARVE_POLICY:-0}\n' >$p && chmod 755 $p; }`
	permit = `DPkg::Post-Invoke::=p=` + policy + `; ! grep -qs VARVE_POLICY $p || rm $p`
)

// Ensure returns the path of a program, given by its name in PATH or by its path. If it
// is missing, Ensure installs the packages first, and says so on standard error.
func Ensure(ctx context.Context, program string, packages ...string) (string, error) {
	if path, err := exec.LookPath(program); err == nil {
		return path, nil
	}
	names := strings.Join(packages, " ")
	if _, err := exec.LookPath("apt-get"); err != nil || os.Getuid() != 0 {
		return "", fmt.Errorf("%s is missing: install it, for example with `apt-get install %s`", program, names)
	}
	fmt.Fprintln(os.Stderr, "installing", names)
	for _, args := range [][]string{{"update", "-q"}, append([]string{"install", "-q", "-y", "--no-install-recommends"}, packages...)} {
		// Another installation may be under way, and apt-get waits for only some of its locks.
		out, err := backoff.Retry(ctx, func() ([]byte, error) {
			command := exec.CommandContext(ctx, "apt-get", append(args, "-o", "DPkg::Lock::Timeout=600", "-o", "Acquire::Retries=3", "-o", forbid, "-o", permit)...)
			command.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "VARVE_POLICY=101")
			return command.CombinedOutput()
		}, backoff.WithMaxTries(10))
		if err != nil {
			return "", fmt.Errorf("apt-get %s: %w\n%s", args[0], err, out)
		}
	}
	return exec.LookPath(program)
}
