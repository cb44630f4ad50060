package deploy

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/varve-io/varve/infra/store/minio"
)

// imageUser is the user and group of the images. Distroless images use the same id.
const imageUser = 65532

// StageImage writes the build context of the server's image into dir. caRoots is the path of the
// CA certificates that the image trusts; "" means those of this machine.
func (r Release) StageImage(ctx context.Context, arch, caRoots, dir string) error {
	p, err := ParsePlatform("linux/" + arch)
	if err != nil {
		return err
	}
	roots, err := readRoots(caRoots)
	if err != nil {
		return err
	}
	stage, err := os.MkdirTemp("", "varve-image-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(stage) }()
	files, err := r.contents(ctx, p, stage, "usr/bin/", "usr/share/doc/varve/")
	if err != nil {
		return err
	}
	entries := directories(0, "etc/", "etc/ssl/", "etc/ssl/certs/", "usr/", "usr/bin/", "usr/share/", "usr/share/doc/", "usr/share/doc/varve/", "var/", "var/lib/")
	entries = append(entries,
		entry{name: "tmp/", mode: 0o1777},
		entry{name: "var/lib/varve/", mode: 0o770, owner: imageUser},
		entry{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil, "varve:x:%[1]d:%[1]d::/var/lib/varve:/sbin/nologin\n", imageUser)},
		entry{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "varve:x:%d:\n", imageUser)},
		entry{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: roots},
	)
	return r.stage(dir, "infra/deploy/image/Dockerfile", append(entries, files...))
}

// StageMinIO writes into dir the build context of the compose file's MinIO image, which holds
// an empty bucket named varve.
func (r Release) StageMinIO(ctx context.Context, dir string) error {
	if runtime.GOOS != "linux" {
		return errors.New("the MinIO image can be built only on Linux: set MINIO_IMAGE in the compose file's .env to another image of MinIO")
	}
	path, err := minio.Install(ctx)
	if err != nil {
		return err
	}
	binary, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	entries := append(directories(imageUser, "data/", "data/varve/"), entry{name: "tmp/", mode: 0o1777}, entry{name: "minio", mode: 0o755, data: binary})
	return r.stage(dir, "infra/deploy/compose/minio.Dockerfile", entries)
}

func directories(owner int, names ...string) (entries []entry) {
	for _, name := range names {
		entries = append(entries, entry{name: name, mode: 0o755, owner: owner})
	}
	return entries
}

// stage writes a Dockerfile and the tar file that it unpacks. Every builder keeps the owners and
// modes of a tar file, which is not true of COPY.
func (r Release) stage(dir, dockerfile string, entries []entry) error {
	text, err := os.ReadFile(dockerfile)
	if err != nil {
		return err
	}
	var rootfs bytes.Buffer
	if err := errors.Join(os.MkdirAll(dir, 0o755), writeTar(&rootfs, entries, r.Time)); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "Dockerfile"), text, 0o644), os.WriteFile(filepath.Join(dir, "rootfs.tar"), rootfs.Bytes(), 0o644))
}

// readRoots reads a file of CA certificates, or this machine's if path is empty.
func readRoots(path string) ([]byte, error) {
	for _, usual := range []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"} {
		if _, err := os.Stat(usual); path == "" && err == nil {
			path = usual
		}
	}
	if path == "" {
		return nil, errors.New("this machine has no CA certificates in the usual places: name a PEM file with -ca-roots")
	}
	roots, err := os.ReadFile(path)
	if err == nil && (!x509.NewCertPool().AppendCertsFromPEM(roots) || bytes.Contains(roots, []byte("PRIVATE KEY-----"))) {
		err = fmt.Errorf("%s must hold CA certificates in PEM form and no private key: name another file with -ca-roots", path)
	}
	return roots, err
}

// BuildImage builds a staged context with docker or podman. An empty engine means the first of
// the two that works.
func BuildImage(ctx context.Context, engine, arch, dir, tag string) error {
	if engine == "" {
		engine = "docker"
		if _, err := exec.LookPath("podman"); err == nil && exec.CommandContext(ctx, "docker", "info").Run() != nil {
			engine = "podman"
		}
	}
	// Podman's default format has no place for a health check.
	_, err := output(ctx, []string{"BUILDAH_FORMAT=docker"}, engine, "build", "--platform=linux/"+arch, "--tag="+tag, dir)
	return err
}
