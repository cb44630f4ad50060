//go:build seaweedfs

package seaweedfs

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	weed := start(t)
	// SeaweedFS keeps no checksum of its own, so a stream of unknown size has none.
	options := buckettest.Options{Large: 11<<20 + 5, FoldersUnchecked: true, FolderOrder: true, ChecksumsOptional: true}
	options.ParallelRaces = true
	buckettest.Run(t, options, func(t *testing.T) bucket.Bucket {
		b, err := s3.Open(t.Context(), weed.URL(bucketName, filepath.Base(t.Name())),
			s3.Options{AccessKey: weed.AccessKey(), SecretKey: weed.SecretKey(), PutLimit: 6 << 20, PartSize: 5 << 20})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Close() })
		return b
	})
}

// The names are listed in another order by folder than by byte.
func TestRestore(t *testing.T) {
	t.Parallel()
	weed, dir := start(t), t.TempDir()
	objects, env := weed.URL(bucketName, "cluster"), append(weed.Env(), "AWS_EC2_METADATA_DISABLED=true")
	binary := cluster.Binary(t)
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	serve := func(data string) *cluster.Broker {
		p := cluster.Single(binary, address, filepath.Join(dir, data+".log"),
			"--data", filepath.Join(dir, data), "--objects", objects, "--auto-create", "--wal-budget", "64MiB")
		p.Options.Env = env
		if err := p.Up(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	varve := func(input string, args ...string) string {
		t.Helper()
		var errs bytes.Buffer
		cmd := exec.CommandContext(t.Context(), binary, args...)
		cmd.Env, cmd.Stdin, cmd.Stderr = append(append(os.Environ(), env...), "VARVE_SERVER="+address), strings.NewReader(input), &errs
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("varve %v: %v\n%s%s", args, err, out, &errs)
		}
		return string(out)
	}

	old := serve("old")
	streams := []string{"app/log", "app/log-2", "app/log.3", "app/logs", "app-2/log"}
	for _, stream := range streams {
		varve(stream+"\n", "append", stream, "--ack", "archive")
	}
	varve("", "snapshot", "create")
	varve("", "fsck", "--from", objects, "--server", address)
	for _, stream := range []string{"app/old", "app/old-2"} {
		varve("x\n", "append", stream, "--ack", "archive")
		varve("", "stream", "delete", stream, "--yes")
	}
	old.Kill()

	if out := varve("", "restore", "--yes", "--from", objects, "--data", filepath.Join(dir, "new")); strings.Contains(out, "app/old") {
		t.Errorf("a deleted stream was restored:\n%s", out)
	}
	serve("new")
	for _, stream := range streams {
		varve("more\n", "append", stream, "--ack", "archive")
		if got, want := varve("", "read", stream, "--from", "start"), stream+"\nmore\n"; got != want {
			t.Errorf("%s after the restore holds %q, want %q", stream, got, want)
		}
	}
}
