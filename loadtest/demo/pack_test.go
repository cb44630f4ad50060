package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/loadtest/cluster"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestTheServersPacksAreDecoded(t *testing.T) {
	dir := t.TempDir()
	c := cluster.ForTest(t, cluster.Plain(cluster.Binary(t), dir, 1, "--auto-create", "--wal-budget", "64MiB"))
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, stream := range []string{"a/b", "a/c", "a/b"} {
		request := &varvev1.AppendRequest{Stream: stream, Ack: varvev1.Ack_ACK_ARCHIVE, Records: []*varvev1.Record{{}, {}}}
		if _, err := streamsAt(c.Servers).Append(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
	var all []slice
	paths, _ := filepath.Glob(filepath.Join(dir, "objects/packs/*/uploaded/*.pack"))
	for _, path := range paths {
		pack, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		found, err := directory(pack)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
		for size := range pack {
			if _, err := directory(pack[:size]); err == nil {
				t.Fatalf("the first %d of %d bytes were decoded, want an error", size, len(pack))
			}
		}
	}
	all = append(all, slice{"a/c", 3, 9}) // It lies behind a gap.
	for stream, want := range map[string]int64{"a/b": 4, "a/c": 2, "a/d": 0} {
		if got := extend(0, stream, all); got != want {
			t.Errorf("archived records of %s = %d, want %d; slices: %v", stream, got, want, all)
		}
	}
}
