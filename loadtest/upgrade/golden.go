package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// checkGolden finds a golden file that was edited, or deleted and written again, to make a test pass.
func checkGolden(_ context.Context, b builds, _ string) error {
	return sameGoldenFiles(os.DirFS(b.source), os.DirFS("."), b.Level)
}

// sameGoldenFiles returns an error for each golden file of a release that a later tree does not have.
func sameGoldenFiles(release, later fs.FS, level int) error {
	var errs []error
	found := false
	err := fs.WalkDir(release, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.Contains(path, "/testdata/level-") {
			return err
		}
		found = found || strings.Contains(path, fmt.Sprintf("/level-%d/", level))
		want, err := fs.ReadFile(release, path)
		if got, err := fs.ReadFile(later, path); err != nil {
			errs = append(errs, fmt.Errorf("%s is gone: %w", path, err))
		} else if !bytes.Equal(got, want) {
			errs = append(errs, fmt.Errorf("%s changed: put it back, and give the new format a new level", path))
		}
		return err
	})
	if err == nil && !found {
		err = fmt.Errorf("the release has no golden file of level %d", level)
	}
	return errors.Join(append(errs, err)...)
}
