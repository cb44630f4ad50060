package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/apt"
	"github.com/varve-io/varve/infra/minio"
	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/versity"
)

// prepare sees to it that tests can run here: a C compiler for the race
// detector and two object stores. It says what it installs.
func prepare(ctx context.Context) error {
	if err := compiler(ctx); err != nil {
		return err
	}
	fmt.Println("looking for MinIO and Versity, S3 servers that are built with go install when they are missing (a few minutes)")
	done := make(chan struct{})
	defer close(done)
	go func() { // where nothing is said for long, somebody may think that it hangs
		for {
			select {
			case <-time.After(time.Minute):
				fmt.Println("still building S3 servers")
			case <-done:
				return
			}
		}
	}()
	for _, p := range []store.Program{minio.Program(), versity.Program()} {
		if _, err := store.Install(ctx, p); err != nil {
			return fmt.Errorf("tests need real S3 servers, and one could not be had: %w", err)
		}
	}
	return nil
}

// compiler makes sure of the C compiler that `go env CC` names.
func compiler(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "go", "env", "CC").Output()
	if err != nil {
		return fmt.Errorf("go env CC: %w", err)
	}
	cc, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	if _, err := apt.Ensure(ctx, cc, "gcc", "libc6-dev"); err != nil {
		return fmt.Errorf("the race detector needs a C compiler: %w", err)
	}
	return nil
}
