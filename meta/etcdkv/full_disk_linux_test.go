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
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

// smallDisk is a real file system with a file that can take all of its free space.
type smallDisk struct {
	filler *os.File
}

// onSmallDisk runs a test if this process may mount a file system.
func onSmallDisk(t *testing.T, test func(smallDisk, etcdkv.Options)) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=48m"); err != nil {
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
		_, err := s.Commit(t.Context(), kvstore.Transaction{Grows: true, Then: []kvstore.Op{{Key: "new"}}})
		if errors.Is(err, want) {
			return
		}
		if s.Err() != nil || time.Now().After(end) {
			t.Fatalf("creating a key: error = %v, want %v", err, want)
		}
	}
}

func rewrite(ctx context.Context, s *etcdkv.Store, bytes int) error {
	_, err := s.Commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: "row", Value: make([]byte, bytes)}, {Key: "new", Delete: true}}})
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

func TestFullDiskOfOneOfTwoMembersRefusesNewKeysEverywhere(t *testing.T) {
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
		small.ReserveBytes = 1 << 20
		members, client := openThree(t, small)
		defer d.empty(t)
		create := func(s *etcdkv.Store, bytes int) {
			t.Helper()
			if err := acrossElections(func() error {
				_, err := s.Commit(t.Context(), kvstore.Transaction{Grows: true, Then: []kvstore.Op{{Key: "new", Value: make([]byte, bytes)}}})
				return err
			}); err != nil {
				t.Fatalf("creating a key while one disk of three is full: %v", err)
			}
		}
		keepsServing(t, members[0], func() {
			d.fill()
			waitUntil(t, "the full member has stepped aside", func() bool { return !members[0].Leads() && etcdkv.RemotesInUse(members[0]) == 2 })
			waitUntil(t, "the reserve is used up", func() bool {
				d.fill()
				create(members[0], 20<<10)
				return etcdkv.RemotesInUse(client) == 2
			})
		})
		for range 400 { // After these, the member needs a copy of the data file.
			for _, s := range append(members, client) {
				create(s, 0)
			}
		}
		d.empty(t)
		waitUntil(t, "the member has caught up", func() bool { return etcdkv.RemotesInUse(members[0]) == 0 && etcdkv.RemotesInUse(client) == 3 })
		create(members[0], 0)
	})
}

func TestNewKeysNeedAMajorityThatIsNeitherFullNorDown(t *testing.T) {
	onSmallDisk(t, func(first smallDisk, firstOptions etcdkv.Options) {
		onSmallDisk(t, func(second smallDisk, secondOptions etcdkv.Options) {
			members, client := openThree(t, firstOptions, secondOptions)
			everywhere := func(want error) {
				t.Helper()
				for _, s := range []*etcdkv.Store{members[0], members[2], client} {
					awaitCreation(t, s, want)
				}
			}
			first.fill()
			second.fill()
			everywhere(meta.ErrExhausted)
			second.empty(t)
			everywhere(nil)
			if err := members[1].Close(); err != nil {
				t.Fatal(err)
			}
			everywhere(meta.ErrExhausted)
			first.empty(t)
			everywhere(nil)
		})
	})
}
