package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/infra/minio"
	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/versity"
)

// raceDetectorWorks reports whether this machine can build with the race detector. If it
// cannot, the function writes the reason to w.
func raceDetectorWorks(ctx context.Context, w io.Writer) bool {
	probe := exec.CommandContext(ctx, "go", "build", "-race", "runtime/cgo")
	probe.Env = append(probe.Environ(), "CGO_ENABLED=1")
	out, err := probe.CombinedOutput()
	if err != nil {
		_, _ = fmt.Fprintf(w, "%sNo working C compiler was found, so the tests run without the race detector. To install one, run \"make deps\".\n", out)
	}
	return err == nil
}

// installStores builds the S3 servers that the tests use, unless they are cached.
func installStores(ctx context.Context) error {
	defer progress("still building MinIO and Versity; this takes a few minutes, once")()
	for _, p := range []store.Program{minio.Program(), versity.Program()} {
		if _, err := store.Install(ctx, p); err != nil {
			return fmt.Errorf("the tests need a real S3 server: %w", err)
		}
	}
	return nil
}

// compile fills the build cache, because go commands that run at the same time would each
// compile the dependencies that they share. Compile errors are left for go test to report.
func compile(ctx context.Context, jobs []job) {
	defer progress("still compiling the tests")()
	for len(jobs) > 0 {
		first := jobs[0]
		args := slices.Concat([]string{"-C", first.module, "list", "-e", "-export", "-deps", "-test"}, first.buildFlags())
		var rest []job
		for _, j := range jobs {
			if j.module == first.module && j.race == first.race {
				args = append(args, j.ImportPath)
			} else {
				rest = append(rest, j)
			}
		}
		command := exec.CommandContext(ctx, "go", args...)
		if first.race {
			command.Env = append(command.Environ(), "CGO_ENABLED=1")
		}
		_ = command.Run()
		jobs = rest
	}
}

// progress prints message every 30 seconds until stop is called.
func progress(message string) (stop func()) {
	done := make(chan struct{})
	var printer sync.WaitGroup
	printer.Go(func() {
		for {
			select {
			case <-time.After(30 * time.Second):
				fmt.Println(message)
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		printer.Wait()
	}
}
