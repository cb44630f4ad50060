// Command build is `make dist`, `make image` and `make image-minio`. It writes under bin/.
//
//	usage: go run ./infra/deploy/build [flags] dist|image|minio
//
// The images are built from scratch, so nothing is pulled. Run it with -h for the flags.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"

	"github.com/varve-io/varve/infra/deploy"
)

type options struct{ version, platforms, arch, tag, engine, roots string }

func main() {
	var o options
	flag.StringVar(&o.version, "version", "", "semantic version of the release (default: 0.0.0 and the time of the commit)")
	flag.StringVar(&o.platforms, "platforms", "", fmt.Sprintf("dist: comma-separated platforms (default: all of %v, and sdks)", deploy.Platforms()))
	flag.StringVar(&o.arch, "arch", runtime.GOARCH, "image: amd64 or arm64")
	flag.StringVar(&o.roots, "ca-roots", "", "image: PEM file of the CAs that the image trusts (default: this machine's)")
	flag.StringVar(&o.tag, "tag", "", "name of the image (default: localhost/varve:dev or localhost/varve-minio:dev)")
	flag.StringVar(&o.engine, "engine", "", "docker or podman (default: the first that works)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := build(ctx, strings.Join(flag.Args(), " "), o); err != nil {
		fmt.Fprintln(os.Stderr, "build:", err)
		os.Exit(1)
	}
}

func build(ctx context.Context, target string, o options) error {
	release, err := deploy.NewRelease(ctx, o.version)
	if err != nil {
		return err
	}
	dir := "bin/" + target
	switch target {
	case "dist":
		return dist(ctx, release, o.platforms, dir)
	case "image":
		o.tag = cmp.Or(o.tag, "localhost/varve:dev")
		err = release.StageImage(ctx, o.arch, o.roots, dir)
	case "minio":
		o.tag, o.arch, dir = cmp.Or(o.tag, "localhost/varve-minio:dev"), runtime.GOARCH, "bin/image-minio"
		err = release.StageMinIO(ctx, dir)
	default:
		return fmt.Errorf("unknown target %q: give the flags, and then dist, image or minio", target)
	}
	if err == nil {
		err = deploy.BuildImage(ctx, o.engine, o.arch, dir, o.tag)
	}
	if err == nil {
		fmt.Println(o.tag)
	}
	return err
}

func dist(ctx context.Context, release deploy.Release, names, dir string) error {
	platforms := deploy.Platforms()
	release.SDKs = names == ""
	if names != "" {
		platforms = nil
		for name := range strings.SplitSeq(names, ",") {
			if name == "sdks" {
				release.SDKs = true
				continue
			}
			p, err := deploy.ParsePlatform(name)
			if err != nil {
				return err
			}
			platforms = append(platforms, p)
		}
	}
	// Files of an earlier build would not be covered by the checksums.
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return release.Dist(ctx, platforms, dir, func(path string) { fmt.Println(path) })
}
