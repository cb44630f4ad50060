package main

import (
	"context"
	"path/filepath"
	"strings"
)

// drivers is the folder of a release with the programs that run steps with its SDKs.
const drivers = "loadtest/web/testdata/sdks"

// installNodePackages installs the packages of the lock file in the working directory.
const installNodePackages = "npm ci --prefer-offline --ignore-scripts --no-audit --no-fund --no-update-notifier"

// installPython returns a cached directory with Python packages. Its name has the prefix, the version
// of Python, and the checksum of the file input, if there is one.
func (b builds) installPython(ctx context.Context, prefix, input string, packages ...string) (string, error) {
	abi, err := output(ctx, "python3", "-c", "import sys; print(sys.implementation.cache_tag)")
	if err != nil {
		return "", err
	}
	return b.cached(prefix+strings.TrimSpace(abi), input, func(path string) error {
		install := []string{"-m", "pip", "install", "--quiet", "--no-compile", "--target", path}
		_, err := output(ctx, "python3", append(install, packages...)...)
		return err
	})
}

func checkPython(ctx context.Context, b builds, dir string) error {
	site, err := b.installPython(ctx, "", "", filepath.Join(b.source, "sdk/python"))
	if err != nil {
		return err
	}
	return useSDK(ctx, b, dir, "env", "PYTHONPATH="+site, "python3", filepath.Join(b.source, drivers, "sdk_driver.py"))
}

func checkTypeScript(ctx context.Context, b builds, dir string) error {
	// The driver lies in the package, so its import of "varve" resolves to the package's exports.
	const build = `cp -R "$1/sdk/typescript" "$0"; cd "$0"; cp "$1/` + drivers + `/driver.js" .
		` + installNodePackages + `
		node_modules/.bin/tsc --noCheck`
	built, err := b.cached("typescript", "", func(path string) error {
		_, err := output(ctx, "sh", "-ec", build, path, b.source)
		return err
	})
	if err != nil {
		return err
	}
	return useSDK(ctx, b, dir, "node", filepath.Join(built, "driver.js"))
}
