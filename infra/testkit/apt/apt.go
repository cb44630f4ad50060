package apt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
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

// Find returns the path of a program, given its name in PATH or its path. If the program is
// missing, the error says how to install it.
func Find(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s is not installed: run make deps", program)
	}
	return path, nil
}

// Ensure returns the path of a program, given its name in PATH or its path. If the program is
// missing, Ensure installs the packages first, with sudo unless it runs as root, and says so
// on standard error. Where it cannot install them, the error names them.
func Ensure(ctx context.Context, program string, packages ...string) (string, error) {
	if path, err := exec.LookPath(program); err == nil {
		return path, nil
	}
	if err := Install(ctx, program, packages...); err != nil {
		return "", err
	}
	return exec.LookPath(program)
}

// Install is like [Ensure], for a program that the caller has found to be missing.
func Install(ctx context.Context, program string, packages ...string) error {
	names := strings.Join(packages, " ")
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf("%s is missing: install it with this system's package manager (on Debian: %s)", program, names)
	}
	aptGet := []string{"env", "DEBIAN_FRONTEND=noninteractive", "VARVE_POLICY=101", "apt-get"}
	if os.Getuid() != 0 {
		// Ask for the password once, before the retry loop.
		if err := exec.CommandContext(ctx, "sudo", "true").Run(); err != nil {
			return fmt.Errorf("%s is missing and sudo failed (%w): as root, run `apt-get install %s`", program, err, names)
		}
		aptGet = append([]string{"sudo"}, aptGet...)
	}
	fmt.Fprintln(os.Stderr, "installing", names)
	for _, args := range [][]string{{"update", "-q"}, append([]string{"install", "-q", "-y", "--no-install-recommends"}, packages...)} {
		// Another installation may be under way, and apt-get waits for only some of its locks.
		out, err := backoff.Retry(ctx, func() ([]byte, error) {
			options := []string{"-o", "DPkg::Lock::Timeout=600", "-o", "Acquire::Retries=3", "-o", forbid, "-o", permit}
			return exec.CommandContext(ctx, aptGet[0], slices.Concat(aptGet[1:], args, options)...).CombinedOutput()
		}, backoff.WithMaxTries(10))
		if err != nil {
			return fmt.Errorf("apt-get %s: %w\n%s", args[0], err, out)
		}
	}
	return nil
}
