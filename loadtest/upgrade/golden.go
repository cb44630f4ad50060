package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
)

// checkGolden finds a golden file that was edited, or deleted and written again, to make a test pass.
func checkGolden(_ context.Context, b builds, _ string) error {
	return sameGoldenFiles(os.DirFS(b.source), os.DirFS("."), b.Level)
}

// sameGoldenFiles returns an error for each golden file of a release that a later tree does not have.
// A file may move to the testdata of another package.
func sameGoldenFiles(release, later fs.FS, level int) error {
	old, oldErr := goldenFiles(release)
	now, nowErr := goldenFiles(later)
	errs := []error{oldErr, nowErr}
	added := map[goldenFile]bool{}
	for path, file := range now {
		if _, released := old[path]; !released {
			added[file] = true
		}
	}
	found := false
	for _, path := range slices.Sorted(maps.Keys(old)) {
		found = found || strings.Contains(path, fmt.Sprintf("/level-%d/", level))
		if got, ok := now[path]; ok && got != old[path] {
			errs = append(errs, fmt.Errorf("%s changed: put it back, and give the new format a new level", path))
		} else if !ok && !added[old[path]] {
			errs = append(errs, fmt.Errorf("%s is gone, or was moved and changed", path))
		}
	}
	if !found {
		errs = append(errs, fmt.Errorf("the release has no golden file of level %d", level))
	}
	return errors.Join(errs...)
}

// goldenFile is what a move leaves unchanged. The name begins with the level.
type goldenFile struct{ name, content string }

// goldenFiles returns the golden files of a source tree by their paths.
func goldenFiles(source fs.FS) (map[string]goldenFile, error) {
	files := map[string]goldenFile{}
	return files, fs.WalkDir(source, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (path == "bin" || path != "." && path[0] == '.') {
			return fs.SkipDir // These hold no source, and running tests change them.
		}
		_, name, golden := strings.Cut(path, "/testdata/level-")
		if !golden || entry.IsDir() {
			return nil
		}
		content, err := fs.ReadFile(source, path)
		files[path] = goldenFile{name, string(content)}
		return err
	})
}
