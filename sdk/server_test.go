package sdk

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
)

// withExampleServer calls run. If an example is selected, VARVE_SERVER names an empty server meanwhile.
// All examples share that server, so each must use its own streams.
//
// The server is a child process, because an application's "go mod tidy" downloads what these tests import.
func withExampleServer(run func()) error {
	// The developer's own settings must not lead the examples or their server to real data.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "VARVE_") && name != server.BinaryVariable {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	if !examplesSelected() {
		run()
		return nil
	}
	binary, err := server.TestBinary()
	if err != nil {
		return err
	}
	address, err := loopback.Hold()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "varve-examples-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	dev, err := server.Start(context.Background(), server.Options{
		Binary: binary, Address: address, Log: filepath.Join(dir, "log"),
		Args: []string{"dev", "--listen", address, "--data", filepath.Join(dir, "data"), "--wal-file-size=9MiB"},
	})
	if err != nil {
		return err
	}
	defer dev.Kill()
	if err := os.Setenv("VARVE_SERVER", address); err != nil {
		return err
	}
	run()
	return nil
}

// examplesSelected reports whether the flags select an example. Other tests need not wait for the server's build.
func examplesSelected() bool {
	flag.Parse()
	value := func(name string) string { return flag.Lookup("test." + name).Value.String() }
	files, _ := filepath.Glob("example*_test.go")
	for _, file := range files {
		source, _ := os.ReadFile(file) // After an error, an example fails for lack of an address.
		for _, name := range regexp.MustCompile(`\bExample\w*`).FindAll(source, -1) {
			selected, _ := regexp.Match(value("run"), name) // Package testing reports a bad pattern.
			skipped, _ := regexp.Match(value("skip"), name)
			if selected && (value("skip") == "" || !skipped) {
				return value("list") == ""
			}
		}
	}
	return false
}
