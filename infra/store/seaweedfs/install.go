package seaweedfs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const version = "4.18"

// Find returns the path of the server's binary: the value of WEED, or the binary that [Install] installed.
func Find() (string, error) {
	if path := os.Getenv("WEED"); path != "" {
		return path, nil
	}
	dir, err := installDir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "bin", "weed")
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("SeaweedFS %s is not installed: run make deps, or set WEED to the path of a weed binary", version)
	}
	return path, nil
}

// Install installs the pinned release into the user's cache directory, unless [Find] succeeds.
func Install(ctx context.Context) error {
	if _, err := Find(); err == nil {
		return nil
	}
	dir, err := installDir()
	if err != nil {
		return err
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		return fmt.Errorf("SeaweedFS %s is missing: put micromamba in PATH, or set WEED to the path of a weed binary", version)
	}
	out, err := exec.CommandContext(ctx, "micromamba", "create", "-y", "-p", dir, "-c", "conda-forge", "seaweedfs="+version).CombinedOutput()
	if err != nil {
		return fmt.Errorf("install SeaweedFS %s with micromamba: %w\n%s", version, err, out)
	}
	return nil
}

func installDir() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "varve", "seaweedfs-"+version), err
}
