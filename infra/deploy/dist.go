package deploy

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/varve-io/varve/infra/store"
)

const (
	noticesFile   = "THIRD-PARTY-NOTICES"
	checksumsFile = "SHA256SUMS"
)

// Dist writes into dir an archive for each platform, a Debian package for each Linux platform, the SDKs, and
// the checksums of those files. It calls done with the path of each file.
func (r Release) Dist(ctx context.Context, platforms []Platform, dir string, done func(path string)) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var sums []byte
	write := func(name string, data []byte) error {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o644); err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(data), name)
		done(path)
		return nil
	}
	for _, p := range platforms {
		if err := r.distPlatform(ctx, p, write); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	if r.SDKs {
		if err := BuildSDKs(ctx, ".", write); err != nil {
			return err
		}
	}
	return write(checksumsFile, sums)
}

func (r Release) distPlatform(ctx context.Context, p Platform, write func(name string, data []byte) error) error {
	stage, err := os.MkdirTemp("", "varve-dist-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(stage) }()
	name := fmt.Sprintf("varve_%s_%s_%s", r.Version, p.OS, p.Arch)
	entries, err := r.contents(ctx, p, stage, name+"/", name+"/")
	if err != nil {
		return err
	}
	pack, suffix := tarGzip, ".tar.gz"
	if p.OS == "windows" {
		pack, suffix = zipped, ".zip"
	}
	data, err := pack(entries, r.Time)
	if err != nil {
		return err
	}
	if err := write(name+suffix, data); err != nil || p.OS != "linux" {
		return err
	}
	if data, err = r.debianPackage(ctx, p, stage); err != nil {
		return err
	}
	return write(fmt.Sprintf("varve_%s_%s.deb", r.Version, p.Arch), data)
}

// contents writes the binary and the notices into stage. It returns the entries of the binary under
// the prefix bin, and of the licenses under the prefix doc.
func (r Release) contents(ctx context.Context, p Platform, stage, bin, doc string) ([]entry, error) {
	path, err := r.Compile(ctx, p, stage)
	if err != nil {
		return nil, err
	}
	binary, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	license, err := os.ReadFile("LICENSE")
	if err != nil {
		return nil, err
	}
	others, err := notices(ctx, p)
	if err != nil {
		return nil, err
	}
	return []entry{
		{name: bin + p.executable(), mode: 0o755, data: binary},
		{name: doc + "LICENSE", mode: 0o644, data: license},
		{name: doc + noticesFile, mode: 0o644, data: others},
	}, os.WriteFile(filepath.Join(stage, noticesFile), others, 0o644)
}

// debianPackage packs the files in stage with nfpm, which is built once into the user's cache.
func (r Release) debianPackage(ctx context.Context, p Platform, stage string) ([]byte, error) {
	nfpm, err := store.Install(ctx, store.Program{Name: "nfpm", Package: "github.com/goreleaser/nfpm/v2/cmd/nfpm", Version: "v2.43.4"})
	if err != nil {
		return nil, err
	}
	env := []string{"VERSION=" + r.Version, "ARCH=" + p.Arch, "STAGE=" + stage, "SOURCE_DATE_EPOCH=" + strconv.FormatInt(r.Time.Unix(), 10)}
	path := filepath.Join(stage, "varve.deb")
	if _, err := output(ctx, env, nfpm, "package", "--config", "infra/deploy/debian/nfpm.yaml", "--target", path); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}
