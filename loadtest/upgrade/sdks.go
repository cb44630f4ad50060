package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// drivers is the folder of a release with the programs that run steps with its SDKs.
const drivers = "loadtest/web/testdata/sdks"

func checkPython(ctx context.Context, b builds, dir string) error {
	abi, err := output(ctx, "python3", "-c", "import sys; print(sys.implementation.cache_tag)")
	if err != nil {
		return err
	}
	site, err := b.cached(strings.TrimSpace(abi), "", func(path string) error {
		_, err := output(ctx, "python3", "-m", "pip", "install", "--quiet", "--no-compile", "--target", path, filepath.Join(b.source, "sdk/python"))
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(
		useSDK(ctx, b, dir, "env", "PYTHONPATH="+site, "python3", filepath.Join(b.source, drivers, "sdk_driver.py")),
		b.compareNames(ctx, "python3", "exported_names.py", "sdk/python", site))
}

func checkTypeScript(ctx context.Context, b builds, dir string) error {
	// The driver lies in the package, so its import of "varve" resolves to the package's exports.
	const build = `cp -R "$1/sdk/typescript" "$0"; cd "$0"; cp "$1/` + drivers + `/driver.js" .
		npm ci --prefer-offline --ignore-scripts --no-audit --no-fund --no-update-notifier
		node_modules/.bin/tsc --noCheck`
	built, err := b.cached("typescript", "", func(path string) error {
		_, err := output(ctx, "sh", "-ec", build, path, b.source)
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(
		useSDK(ctx, b, dir, "node", filepath.Join(built, "driver.js")),
		b.compareNames(ctx, "node", "exported_names.mjs", "sdk/typescript", built))
}

// compareNames runs a script in testdata on an SDK's folder in the release and in this tree. The script
// takes third-party packages from the installed release, and prints a [surface] as JSON.
func (b builds) compareNames(ctx context.Context, interpreter, name, folder, installed string) error {
	script := filepath.Join("loadtest/upgrade/testdata", name)
	path, err := b.cached(filepath.Base(installed)+"-names", script, func(path string) error {
		text, err := output(ctx, interpreter, script, filepath.Join(b.source, folder), installed)
		return errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
	})
	if err != nil {
		return err
	}
	oldText, oldErr := os.ReadFile(path)
	headText, headErr := output(ctx, interpreter, script, folder, installed)
	var old, head surface
	if err := errors.Join(oldErr, headErr, json.Unmarshal(oldText, &old), json.Unmarshal([]byte(headText), &head)); err != nil {
		return err
	}
	if _, ok := old["varve.Stream.append"]; !ok {
		return fmt.Errorf("the release's %s was not understood: its %d names lack Stream.append", folder, len(old))
	}
	return old.keptBy(head)
}
