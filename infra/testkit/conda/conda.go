package conda

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Program is one executable of a conda-forge package.
type Program struct {
	Name     string // The name of the executable.
	Package  string
	Version  string
	Variable string // The environment variable that may name another executable.
}

// Helm renders and installs the chart.
func Helm() Program { return Program{"helm", "kubernetes-helm", "4.2.0", "HELM"} }

// APIServer is the Kubernetes API server. The kubelet, the scheduler and the controllers are in its directory.
func APIServer() Program {
	return Program{"kube-apiserver", "kubernetes-server", "1.34.3", "KUBE_APISERVER"}
}

// Kubectl is the Kubernetes client.
func Kubectl() Program { return Program{"kubectl", "kubernetes-client", "1.34.3", "KUBECTL"} }

// Compose reads the compose file.
func Compose() Program { return Program{"docker-compose", "docker-compose", "5.5.1", "DOCKER_COMPOSE"} }

// Rclone copies buckets.
func Rclone() Program { return Program{"rclone", "rclone", "1.73.3", "RCLONE"} }

// Ruff lints Python.
func Ruff() Program { return Program{"ruff", "ruff", "0.16.9", "RUFF"} }

// Mypy checks the types of Python.
func Mypy() Program { return Program{"mypy", "mypy", "2.3.0", "MYPY"} }

// ShellCheck lints shell scripts.
func ShellCheck() Program { return Program{"shellcheck", "shellcheck", "0.11.0", "SHELLCHECK"} }

// Actionlint lints the GitHub workflows.
func Actionlint() Program { return Program{"actionlint", "actionlint", "1.7.12", "ACTIONLINT"} }

// GolangCILint lints Go. infra/ci/check/tools.mod pins the same version.
func GolangCILint() Program {
	return Program{"golangci-lint", "golangci-lint", "2.12.2", "GOLANGCI_LINT"}
}

// Buf lints and compiles the protobuf files.
func Buf() Program { return Program{"buf", "buf", "1.66.0", "BUF"} }

// MinIO is the S3 server of the tests.
func MinIO() Program { return Program{"minio", "minio-server", "2025.01.20.14.49.07", "MINIO"} }

// Find returns the path of the executable. If it is missing, the error says how to install it.
func (p Program) Find() (string, error) {
	if path := os.Getenv(p.Variable); path != "" {
		return path, nil
	}
	dir, err := p.dir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "bin", p.Name)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%s %s is not installed: run make deps, or set %s to its path", p.Name, p.Version, p.Variable)
	}
	return path, nil
}

// Install installs the package with micromamba, unless [Program.Find] succeeds.
func (p Program) Install(ctx context.Context) error {
	if _, err := p.Find(); err == nil {
		return nil
	}
	dir, err := p.dir()
	if err != nil {
		return err
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		return fmt.Errorf("%s %s is missing: put micromamba in PATH, or set %s to the program's path", p.Name, p.Version, p.Variable)
	}
	out, err := exec.CommandContext(ctx, "micromamba", "create", "-y", "-p", dir, "-c", "conda-forge", p.Package+"="+p.Version).CombinedOutput()
	if err != nil {
		return fmt.Errorf("install %s %s with micromamba: %w\n%s", p.Package, p.Version, err, out)
	}
	_, err = p.Find()
	return err
}

func (p Program) dir() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "varve", p.Package+"-"+p.Version), err
}
