// Command deps is `make deps`. It installs the programs that `make check` and the test targets need,
// and leaves installed programs alone.
//
//	usage: go run ./infra/ci/deps [PROGRAM]...
//	       go run ./infra/ci/deps -find-buf
//
// Without arguments it installs all of them except those that only `make soak` needs.
// It uses apt-get, with sudo unless it runs as root,
// and micromamba for conda-forge. It names each program that it cannot install, and then exits 1.
// golangci-lint, buf and MinIO are optional: if they are missing, they are built from source on first
// use, as Versity and NATS always are.
//
// With -find-buf it prints the path of the installed buf, if there is one.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"

	"github.com/varve-io/varve/infra/store/seaweedfs"
	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/conda"
)

// A dependency is a program and the function that installs it if it is missing.
type dependency struct {
	name    string
	install func(context.Context) error
}

func dependencies() []dependency {
	return []dependency{
		{"cc", debian("cc", "gcc", "libc6-dev")},
		{"fuse", fuse},
		{"strace", debian("strace", "strace")},
		{"curl", debian("curl", "curl")},
		{"jq", debian("jq", "jq")},
		{"seaweedfs", seaweedfs.Install},
		{"rclone", conda.Rclone().Install},
		{"prometheus", debian("promtool", "prometheus")},
		{"podman", debian("podman", "podman")},
		{"runc", debian("runc", "runc")},
		{"netavark", debian("/usr/lib/podman/netavark", "netavark")},
		{"aardvark-dns", debian("/usr/lib/podman/aardvark-dns", "aardvark-dns")},
		{"iptables", debian("iptables", "iptables")},
		{"ip", debian("ip", "iproute2")},
		{"systemd", debian("systemd-analyze", "systemd")},
		{"helm", conda.Helm().Install},
		{"kube-apiserver", conda.APIServer().Install},
		{"kubectl", conda.Kubectl().Install},
		{"containerd", debian("containerd", "containerd")},
		{"cni", debian("/usr/lib/cni/bridge", "containernetworking-plugins")},
		{"busybox", debian("busybox", "busybox-static")},
		{"docker-compose", conda.Compose().Install},
		{"kcat", debian("kcat", "kcat")},
		{"jdk", debian("javac", "default-jdk-headless")},
		{"maven", debian("mvn", "maven")},
		{"node", debian("node", "nodejs")},
		{"npm", debian("npm", "npm")},
		{"chromium", debian("chromium", "chromium", "fonts-dejavu-core")},
		{"pip", debian("pip3", "python3-pip")},
		{"venv", venv},
		{"nginx", debian("/usr/sbin/nginx", "nginx")},
		{"haproxy", debian("/usr/sbin/haproxy", "haproxy")},
		{"ruff", conda.Ruff().Install},
		{"mypy", conda.Mypy().Install},
		{"shellcheck", conda.ShellCheck().Install},
		{"actionlint", conda.Actionlint().Install},
		{"checkstyle", debian("checkstyle", "checkstyle")},
		{"golangci-lint", optional(conda.GolangCILint())},
		{"buf", optional(conda.Buf())},
		{"minio", optional(conda.MinIO())},
	}
}

// optional installs a Go program, and only warns of a failure.
func optional(p conda.Program) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := p.Install(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "%s will be built from source, which takes minutes: %v\n", p.Name, err)
		}
		return ctx.Err()
	}
}

func debian(program string, packages ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := apt.Ensure(ctx, program, packages...)
		return err
	}
}

// venv installs what Debian's Python needs to create a virtual environment.
func venv(ctx context.Context) error {
	if exec.CommandContext(ctx, "python3", "-c", "import ensurepip").Run() == nil {
		return nil
	}
	return apt.Install(ctx, "Python's ensurepip", "python3-venv")
}

// fuse installs the mount helper, which root does not need.
func fuse(ctx context.Context) error {
	if os.Getuid() == 0 {
		return nil
	}
	return debian("fusermount3", "fuse3")(ctx)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	all, wanted := dependencies(), os.Args[1:]
	if slices.Equal(wanted, []string{"-find-buf"}) {
		if path, err := conda.Buf().Find(); err == nil {
			fmt.Println(path)
		}
		return
	}
	var names []string
	for _, d := range all {
		names = append(names, d.name)
	}
	for _, name := range wanted {
		if !slices.Contains(names, name) {
			fmt.Fprintf(os.Stderr, "deps: unknown program %q: choose from %s\n", name, strings.Join(names, ", "))
			os.Exit(2)
		}
	}
	failed := false
	for _, d := range all {
		byDefault := len(wanted) == 0 && !slices.Contains([]string{"kubectl", "containerd", "cni", "busybox"}, d.name)
		if !byDefault && !slices.Contains(wanted, d.name) {
			continue
		}
		if err := d.install(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "FAIL  %-10s %v\n", d.name, err)
			failed = true
		} else if len(wanted) == 0 {
			fmt.Println("ok   ", d.name)
		}
	}
	if failed {
		os.Exit(1)
	}
}
