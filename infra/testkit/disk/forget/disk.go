//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// disk is a file system in memory and its mount. One goroutine gives it orders.
type disk struct {
	dir    string
	size   int64
	memory *vfstest.Mem
	faults *vfstest.Fault
	delay  syncDelay
	server *fuse.Server
}

func newDisk(dir string, size int64) *disk {
	d := &disk{dir: dir, size: size}
	d.insert(vfstest.NewMem(1))
	return d
}

func (d *disk) insert(m *vfstest.Mem) {
	m.SetCapacity(d.size)
	d.memory, d.faults = m, vfstest.NewFault(m)
}

func (d *disk) mount() error {
	// A program that was killed leaves a mount that answers nobody.
	if err := unix.Access(d.dir, unix.F_OK); errors.Is(err, unix.ENOTCONN) {
		if err := unix.Unmount(d.dir, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("take away what a killed program left: %w", err)
		}
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	// Only the kernel changes files here, so it may keep what it knows. Were it to drop
	// its pages whenever a file's time has changed, a read beside a write could bring back
	// the page of before, and keep that.
	long := time.Hour
	server, err := fs.Mount(d.dir, &node{disk: d.faults, delay: &d.delay}, &fs.Options{
		EntryTimeout: &long, AttrTimeout: &long,
		MountOptions: fuse.MountOptions{FsName: "forget", Name: "varve", DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true, ExplicitDataCacheControl: true},
	})
	if err != nil {
		return fmt.Errorf("mount: %w; this needs /dev/fuse, and root or fusermount3: run make deps", err)
	}
	d.server = server
	return nil
}

// unmount takes the disk away, also from those who still use it.
func (d *disk) unmount() error {
	d.delay.set(0)
	err := unix.Unmount(d.dir, unix.MNT_FORCE|unix.MNT_DETACH)
	if errors.Is(err, unix.EPERM) {
		err = d.server.Unmount() // through fusermount
	}
	if err != nil {
		return fmt.Errorf("unmount: %w", err)
	}
	d.server.Wait()
	return nil
}

// obey carries out one order.
func (d *disk) obey(words []string) error {
	switch {
	case len(words) == 3 && words[0] == "cut":
		seed, err := strconv.ParseUint(words[2], 10, 64)
		if err != nil || !slices.Contains([]string{"nothing", "torn", "all"}, words[1]) {
			return fmt.Errorf("a power cut can't leave %q", words[1:])
		}
		return d.cut(words[1], seed)
	case len(words) == 2 && words[0] == "fail":
		kind, ok := map[string]vfstest.OpKind{"sync": vfstest.OpSync, "write": vfstest.OpWrite, "read": vfstest.OpRead}[words[1]]
		if !ok {
			return fmt.Errorf("%s can't fail", words[1])
		}
		d.faults.Fail(vfstest.Rule{Kind: kind, Count: -1})
	case len(words) == 2 && words[0] == "delay":
		duration, err := time.ParseDuration(words[1])
		if err != nil {
			return err
		}
		d.delay.set(duration)
	case len(words) == 1 && words[0] == "fill":
		d.memory.SetCapacity(1)
	case len(words) == 1 && words[0] == "heal":
		d.delay.set(0)
		d.faults.Heal()
		d.memory.SetCapacity(d.size)
	default:
		return fmt.Errorf("no such order: %q", words)
	}
	return nil
}

func (d *disk) cut(left string, seed uint64) error {
	if err := d.unmount(); err != nil {
		return err
	}
	o := vfstest.CrashOptions{Seed: seed}
	switch left {
	case "all":
		o.Data, o.Names = vfstest.KeepAll, vfstest.KeepAll
	case "torn":
		_, names := d.memory.Unsynced()
		o.Data, o.Names = vfstest.KeepBytes, vfstest.KeepPrefix
		o.Prefix = rand.New(rand.NewPCG(seed, 3)).Int64N(names + 1)
	}
	d.insert(d.memory.CrashClone(o))
	return d.mount()
}
