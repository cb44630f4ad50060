package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRepairOfAStreamOfSeveralShards(t *testing.T) {
	t.Parallel()
	t.Run("segments", func(t *testing.T) {
		t.Parallel()
		repairAfterRemoving(t, "0", "streams/logs", "manifests/logs")
	})
	t.Run("packs", func(t *testing.T) {
		t.Parallel()
		repairAfterRemoving(t, "8MiB", "packs/*/*/*.pack")
	})
}

func repairAfterRemoving(t *testing.T, sharedBelow string, patterns ...string) {
	data := t.TempDir()
	s := dev(t, "--data", data, "--shared-below", sharedBelow)
	good(t, s.address, "", "stream", "create", "logs/app", "--shards", "2")
	appendToBoth := func() {
		for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
			good(t, s.address, key+"\n", "append", "logs/app", "--key", key, "--ack", "archive")
		}
	}
	appendToBoth()
	has(t, good(t, s.address, "", "stream", "repair", "logs/app"), "shard 0: nothing is missing", "shard 1: nothing is missing")
	s.stop()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(data, "objects", pattern))
		noErrors(t, err)
		for _, path := range paths {
			noErrors(t, os.RemoveAll(path))
		}
	}
	s = dev(t, "--data", data, "--shared-below", sharedBelow)
	refuses(t, s.address, "varve stream repair logs/app", "read", "logs/app")
	refuses(t, s.address, "unarchivable", "cluster", "status", "--check")
	has(t, good(t, s.address, "", "stream", "repair", "logs/app"), "shard 0: would give up", "shard 1: would give up", "add --yes")
	has(t, good(t, s.address, "", "stream", "repair", "logs/app", "--yes"), "shard 0: gave up", "shard 1: gave up")
	appendToBoth()
	if got := good(t, s.address, "", "read", "logs/app"); strings.Count(got, "\n") != 6 {
		t.Errorf("read after the repair = %q, want the 6 new records", got)
	}
	good(t, s.address, "", "cluster", "status", "--check")
	s.stop()
}

func TestAdviceAboutASuspendedExpiryWorks(t *testing.T) {
	t.Parallel()
	clock := filepath.Join(t.TempDir(), "clock")
	s := dev(t, "--data", t.TempDir(), "--test-clock", clock)
	good(t, s.address, "", "stream", "create", "logs/app", "--retention-age", "168h")
	if err := os.WriteFile(clock, []byte("720h"), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitPage(t, "http://"+s.address+"/metrics", 200, "varve_expiry_suspended 1\n")
	awaitPage(t, "http://"+s.address+"/readyz", 200, "varve clock confirm")
	has(t, varve(t, s.address, "", "cluster", "status").out, "varve clock confirm")
	has(t, good(t, s.address, "", "clock", "confirm"), "confirmed the clock")
	awaitPage(t, "http://"+s.address+"/metrics", 200, "varve_expiry_suspended 0\n")
	s.stop()
}
