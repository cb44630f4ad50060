package broker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// The machine goes down several times while a shard rests, in periodic mode: its row
// still names an id from long ago, and it goes on without an operator.
//
// Rows: D2, D13
func TestD13_ShardRestsThroughSeveralRotations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{"--fsync=periodic"}})
		id, busy := n.Create("logs/rests"), n.Create("logs/busy")
		n.Append(id, "a", "b")
		n.Append(busy, "0")
		all := []string{"0"}
		for i := range 5 {
			disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll})
			n.Kill()
			n.Flags = append(n.Flags, fmt.Sprint("--test-boot-id=boot ", i))
			n.StartOn(disk)
			if i == 2 { // a clean stop in between changes nothing
				stops["clean stop"](n)
				n.Start()
			}
			v := fmt.Sprint(i + 1)
			n.Append(busy, v)
			all = append(all, v)
		}
		want(t, n.Read(busy, 0), all...)
		want(t, n.Read(id, 0), "a", "b")
		n.Append(id, "c")
		want(t, n.Read(id, 0), "a", "b", "c")
	})
}

// An older state of the directory, put back after a clean stop, is refused as often
// as it is tried: its start count catches up with each try, its log does not.
//
// Rows: D1
func TestD1_OlderStateIsRefusedHoweverOftenItTries(t *testing.T) {
	n := nodetest.StartNode(t, nodetest.Options{})
	id := n.Create("logs/app")
	n.Append(id, "one")
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	old := n.Disk.KillClone()
	n.Start()
	n.Append(id, "two") // nothing is reported in the short life of this start
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	newest := n.Disk.KillClone()
	n.SetDisk(old)
	for i := range 4 {
		if err := n.TryStart(); !errors.Is(err, meta.ErrStranger) {
			t.Fatalf("try %d with an older state: %v", i, err)
		}
	}
	n.StartOn(newest)
	want(t, n.Read(id, 0), "one", "two")
}

// uploads calls a function before each segment goes into the bucket.
type uploads struct {
	*mem.Bucket
	before func()
}

func (u *uploads) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if strings.HasSuffix(key, ".seg") && u.before != nil {
		u.before()
	}
	return u.Bucket.Put(ctx, key, body, o)
}

// A power cut takes a mark and leaves its manifest in the bucket, in a lineage that
// began with an older one's: archiving goes on from the mark that the copy has.
//
// Rows: D2, T1
func TestD2_MarkLostAndManifestKept(t *testing.T) {
	store := &uploads{Bucket: mem.New("test")}
	n := nodetest.StartNode(t, nodetest.Options{Bucket: store, Flags: []string{segmentsOnly, "--fsync=periodic"}})
	id := n.Create("logs/app")
	keep := vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll}
	cut := func(boot string, disk *vfstest.Mem) {
		n.Kill()
		n.Flags = append(n.Flags, "--test-boot-id="+boot)
		n.StartOn(disk)
	}
	n.Archive(id, "a")
	cut("second", n.Disk.CrashClone(keep))
	var left *vfstest.Mem
	store.before = func() { left = n.Disk.CrashClone(keep) }
	n.Archive(id, "b")
	store.before = nil
	cut("third", left) // holds b, but neither its mark nor the confirmation
	n.Archive(id, "c")
	want(t, n.Read(id, 0), "a", "b", "c")
	cut("fourth", n.Disk.CrashClone(keep))
	n.Archive(id, "d")
	want(t, n.Read(id, 0), "a", "b", "c", "d")
}
