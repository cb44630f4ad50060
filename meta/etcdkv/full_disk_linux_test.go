package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
)

// smallDisk is a real file system with a file that can take all of its free space.
type smallDisk struct {
	filler *os.File
}

// onSmallDisk runs a test if this process may mount a file system.
func onSmallDisk(t *testing.T, test func(smallDisk, etcdkv.Options)) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=32m"); err != nil {
		t.Logf("this test needs the right to mount a file system: %v", err)
		return
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	filler, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = filler.Close() }()
	opt := options(filepath.Join(dir, "catalog"))
	opt.ReserveBytes = 12 << 20
	test(smallDisk{filler}, opt)
}

func (d smallDisk) fill() {
	for block := make([]byte, 32<<10); ; {
		if _, err := d.filler.Write(block); err != nil {
			return
		}
	}
}

func (d smallDisk) empty(t *testing.T) {
	if err := d.filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
}

// awaitCreation waits until the creation of a key has a result.
func awaitCreation(t *testing.T, s *etcdkv.Store, want error) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		_, err := s.Commit(t.Context(), catalog.Transaction{Grows: true, Then: []catalog.Op{{Key: "new"}}})
		if errors.Is(err, want) {
			return
		}
		if s.Err() != nil || time.Now().After(end) {
			t.Fatalf("creating a key: error = %v, want %v", err, want)
		}
	}
}

func rewrite(ctx context.Context, s *etcdkv.Store, bytes int) error {
	_, err := s.Commit(ctx, catalog.Transaction{Then: []catalog.Op{{Key: "row", Value: make([]byte, bytes)}, {Key: "new", Delete: true}}})
	return err
}

func TestFullDiskRefusesOnlyNewKeys(t *testing.T) {
	t.Parallel()
	onSmallDisk(t, func(d smallDisk, opt etcdkv.Options) {
		s := open(t, opt)
		// These writes need two snapshots and several log files, while released space is taken again and again.
		for i := range 600 {
			if i%100 == 0 {
				d.fill()
			}
			if err := rewrite(t.Context(), s, 1500); err != nil {
				t.Fatalf("write %d on a full disk: %v", i, err)
			}
		}
		awaitCreation(t, s, meta.ErrExhausted)
		if err := etcdkv.Defragment(s); !errors.Is(err, meta.ErrExhausted) {
			t.Errorf("defragmenting: error = %v, want a refusal", err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		d.fill()
		s = open(t, opt)
		awaitCreation(t, s, meta.ErrExhausted)
		d.empty(t)
		awaitCreation(t, s, nil)
	})
}

func TestMemberWaitsWhenItsReserveIsUsedUp(t *testing.T) {
	t.Parallel()
	onSmallDisk(t, func(d smallDisk, opt etcdkv.Options) {
		opt.ReserveBytes = 1 << 20
		s := open(t, opt)
		d.fill()
		for err := error(nil); err == nil; {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err = rewrite(ctx, s, 50<<10)
			cancel()
		}
		d.empty(t)
		awaitCreation(t, s, nil)
	})
}

func TestFullDiskOfOneMemberRefusesNewKeysEverywhere(t *testing.T) {
	t.Parallel()
	onSmallDisk(t, func(d smallDisk, small etcdkv.Options) {
		urls := free(t, 4)
		var stores [3]*etcdkv.Store
		var errs [3]error
		var starts sync.WaitGroup
		for i, opt := range []etcdkv.Options{small, options(t.TempDir())} {
			opt.Name, opt.Tick = fmt.Sprint("m", i), 50*time.Millisecond
			opt.Network = &etcdkv.Network{ListenClients: urls[i], ListenPeers: urls[2+i], Members: map[string]string{"m0": urls[2], "m1": urls[3]}}
			starts.Go(func() { stores[i], errs[i] = etcdkv.Open(t.Context(), opt) })
		}
		starts.Wait()
		stores[2], errs[2] = etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: urls[1:2]})
		if err := errors.Join(errs[:]...); err != nil {
			t.Fatal(err)
		}
		d.fill()
		for _, s := range stores {
			t.Cleanup(func() { _ = s.Close() })
			awaitCreation(t, s, meta.ErrExhausted)
		}
		d.empty(t)
		for _, s := range stores {
			awaitCreation(t, s, nil)
		}
	})
}

func TestALeaderWhoseReserveIsUsedUpLetsTheOthersGoOn(t *testing.T) {
	// It does not run beside the tests that start processes, which hold the sockets of this one for a moment.
	onSmallDisk(t, func(d smallDisk, small etcdkv.Options) {
		urls := free(t, 6)
		small.ReserveBytes = 1 << 20
		var stores [3]*etcdkv.Store
		var errs [3]error
		var starts sync.WaitGroup
		for i, opt := range []etcdkv.Options{small, options(t.TempDir()), options(t.TempDir())} {
			opt.Name, opt.Tick = fmt.Sprint("m", i), 50*time.Millisecond
			opt.Network = &etcdkv.Network{ListenClients: urls[i], ListenPeers: urls[3+i], Members: map[string]string{"m0": urls[3], "m1": urls[4], "m2": urls[5]}}
			starts.Go(func() { stores[i], errs[i] = etcdkv.Open(t.Context(), opt) })
		}
		starts.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			t.Fatal(err)
		}
		for _, s := range stores {
			t.Cleanup(func() { _ = s.Close() })
		}
		defer d.empty(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_ = etcdkv.TakeLeadership(ctx, stores[0]) // The other members must continue under any leader.
		for err := error(nil); err == nil; {
			d.fill()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			err = rewrite(ctx, stores[0], 50<<10)
			cancel()
		}
		awaitCreation(t, stores[1], nil)
	})
}
