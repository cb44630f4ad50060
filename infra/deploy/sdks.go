package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// BuildSDKs builds the Python wheel and the npm tarball of the tree at root, and passes each to write. Their
// versions are those in their own manifests.
func BuildSDKs(ctx context.Context, root string, write func(name string, data []byte) error) error {
	work, err := os.MkdirTemp("", "varve-sdks-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }()
	// npm builds in a copy, so that the tree gets no node_modules.
	const script = `mkdir "$0/out" "$0/typescript"
		python3 -m pip wheel --quiet --no-deps --wheel-dir "$0/out" ./sdk/python
		cd sdk/typescript; cp -R src ./*.json README.md LICENSE "$0/typescript"; cd "$0/typescript"
		npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
		npm pack --pack-destination "$0/out"`
	build := exec.CommandContext(ctx, "sh", "-ec", script, work)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building the SDKs, which needs pip and npm: %w\n%s", err, out)
	}
	files, err := os.ReadDir(filepath.Join(work, "out"))
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(work, "out", file.Name()))
		if err == nil {
			err = write(file.Name(), data)
		}
		if err != nil {
			return err
		}
	}
	return err
}
