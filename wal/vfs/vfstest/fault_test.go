package vfstest_test

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestFaultRules(t *testing.T) {
	f := vfstest.NewFault(vfstest.NewMem(1))
	var before, after []vfstest.OpKind
	f.Hook(func(o vfstest.Op) { before = append(before, o.Kind) }, func(o vfstest.Op, _ error) { after = append(after, o.Kind) })
	h := create(t, f, "f", "abc")
	f.Fail(vfstest.Rule{Kind: vfstest.OpWrite, Nth: 2, Count: 2, Err: syscall.ENOSPC, Short: 1})
	put(t, h, 0, "A")
	for range 2 {
		if n, err := h.WriteAt([]byte("XYZ"), 0); n != 1 || !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("short write = %d, %v", n, err)
		}
	}
	put(t, h, 1, "B")
	if got := content(t, f, "f"); got != "XBc" {
		t.Errorf("file holds %q", got)
	}
	f.Fail(vfstest.Rule{Kind: vfstest.OpRename, Applied: true})
	if err := f.Rename("f", "g"); !errors.Is(err, syscall.EIO) {
		t.Errorf("Rename = %v", err)
	}
	if got := content(t, f, "g"); got != "XBc" {
		t.Errorf("the failed rename did not happen: %q", got)
	}
	f.Fail(vfstest.Rule{Match: func(o vfstest.Op) bool { return o.Path == "g" }, Count: -1})
	for range 3 {
		if _, err := f.Open("g"); !errors.Is(err, syscall.EIO) {
			t.Errorf("Open = %v", err)
		}
	}
	f.Heal()
	if _, err := f.Open("g"); err != nil {
		t.Error(err)
	}
	if !slices.Equal(before, after) || int64(len(before)) != f.Ops() || before[0] != vfstest.OpCreate || before[1] != vfstest.OpWrite {
		t.Errorf("hooks saw %v and %v of %d operations", before, after, f.Ops())
	}
}

func TestFaultHoldsSync(t *testing.T) {
	m := vfstest.NewMem(1)
	f := vfstest.NewFault(m)
	h := create(t, f, "f", "abc")
	must(t, f.SyncDir(""))
	release := f.HoldSync(func(o vfstest.Op) bool { return o.Path == "f" })
	entered, done := make(chan struct{}), make(chan error, 1)
	f.Hook(func(o vfstest.Op) {
		if o.Kind == vfstest.OpSync {
			close(entered)
		}
	}, nil)
	go func() { done <- h.Sync() }()
	<-entered
	if got := content(t, m.CrashClone(vfstest.CrashOptions{}), "f"); got != "" {
		t.Errorf("a held sync left %q", got)
	}
	if got := content(t, f, "f"); got != "abc" {
		t.Errorf("beside a held sync it reads %q", got)
	}
	release()
	release()
	must(t, <-done)
	if got := content(t, m.CrashClone(vfstest.CrashOptions{}), "f"); got != "abc" {
		t.Errorf("after the sync a power cut leaves %q", got)
	}
}
