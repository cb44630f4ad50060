package backend

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// prepareData creates the data directory and checks the folders in it that may be volumes or
// symbolic links. It names a wrong set-up before a part of the server takes it for lost files.
func prepareData(cfg *run.Config) error {
	folders := []string{".", "wal", "checkpoints"}
	if len(cfg.Catalog.Endpoints) == 0 {
		folders = append(folders, "catalog", "catalog/member", "catalog/member/wal", "catalog/member/snap")
	}
	if cfg.Objects == "" {
		folders = append(folders, "objects")
	}
	for _, name := range folders {
		if err := checkFolder(filepath.Join(cfg.Data, name)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory: %w; create %s for this user, or set --data to another directory", err, cfg.Data)
	}
	if !cfg.Clustered() && hasLog(vfs.OS(), cfg.Data) && missing(vfs.OS(), filepath.Join(cfg.Data, "catalog", "member")) {
		return errNoCatalog(cfg.Data)
	}
	return nil
}

// checkFolder returns an error if path exists and is not a folder that this user can write to.
func checkFolder(path string) error {
	info, err := os.Stat(path)
	if target, linkErr := os.Readlink(path); linkErr == nil && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is a symbolic link to %s, which does not exist: mount that volume, or create the directory", path, target)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is not a directory: move that file away, or set --data to another directory", path)
	case err == nil:
		err = unix.Access(path, unix.R_OK|unix.W_OK|unix.X_OK)
	}
	if err != nil {
		return withAdvice(fmt.Errorf("cannot use directory %s: %w", path, err))
	}
	return nil
}

// withAdvice adds the next step to an error whose cause is a setting of the operating system.
func withAdvice(err error) error {
	var advice string
	switch {
	case errors.Is(err, unix.EROFS):
		advice = "mount the volume read-write"
	case errors.Is(err, fs.ErrPermission):
		advice = fmt.Sprintf("give user %d ownership of the data directory and of all files in it", os.Geteuid())
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		advice = "free some space on the volume"
	case errors.Is(err, unix.EMFILE):
		advice = "raise the limit on open files (ulimit -n)"
	default:
		return err
	}
	return fmt.Errorf("%w; %s, then start again", err, advice)
}

// ExplainLog adds the likely cause to an error of opening the log. A folder without any file
// is more often a volume that is not mounted than corruption.
func ExplainLog(data, broker string, err error) error {
	// The advice of these errors ends with a new storage id, which a shard's only replica does not outlast.
	if errors.Is(err, meta.ErrCorrupt) || errors.Is(err, wal.ErrUnusable) || errors.Is(err, meta.ErrStranger) {
		err = fmt.Errorf("%w. If the log is given up and `varve cluster status` then shows offline shards, run `varve shard abandon --broker %s --yes`", err, broker)
	}
	if !errors.Is(err, meta.ErrCorrupt) {
		return withAdvice(err)
	}
	for _, name := range []string{"wal", "checkpoints"} {
		folder := filepath.Join(data, name)
		entries, readErr := os.ReadDir(folder)
		used := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
		if readErr == nil && !used && (name == "wal" || errors.Is(err, wal.ErrNoCheckpoint)) {
			return fmt.Errorf("%s is empty: if its volume is not mounted, mount it and start again. Otherwise: %w", folder, err)
		}
	}
	return err
}

// hasLog reports whether a broker has run in the data directory.
func hasLog(disk vfs.FS, data string) bool {
	return !missing(disk, filepath.Join(data, "superblock.a")) || !missing(disk, filepath.Join(data, "superblock.b"))
}

func missing(disk vfs.FS, path string) bool {
	_, err := disk.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func errNoCatalog(data string) error {
	return meta.Errorf(meta.ErrForeign, "data directory %s holds the log of an existing cluster, but the catalog is empty: mount the volume of %s, or give the broker the --catalog-peers or --catalog-endpoints of its cluster. "+
		"If the catalog is lost, run `varve restore` with an empty data directory, and give this one as --logs to keep its unarchived records", data, filepath.Join(data, "catalog"))
}
