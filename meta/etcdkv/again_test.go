//go:build system

package etcdkv_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/disk"
)

// Rows: E3. An fsync fails and leaves the log's end in memory alone, clean and readable. The
// next start finds it there; what is acknowledged after that must survive a power cut.
func TestE3_TheCatalogDoesNotBelieveTheKernelsMemory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, err := disk.Build(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	at := filepath.Join(dir, "disk")
	d, err := disk.Mount(t.Context(), program, at, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	catalog := filepath.Join(at, "catalog")
	acked := 0
	// write runs a member for a number of writes, and kills it at once, or when it fails.
	write := func(count int, fails bool) {
		t.Helper()
		cmd := exec.Command(os.Args[0], "write-and-sync", catalog)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		defer cmd.Wait()
		defer cmd.Process.Kill()
		lines := bufio.NewScanner(out)
		for range count {
			if !lines.Scan() {
				t.Fatal("the member ended")
			}
			if _, err := fmt.Sscan(lines.Text(), &acked); err != nil {
				t.Fatalf("after %d: %s", acked, lines.Text())
			}
		}
		if !fails {
			return
		}
		if err := d.Fail(disk.Sync); err != nil {
			t.Fatal(err)
		}
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "error") {
		}
	}
	write(20, true)
	if err := d.Heal(); err != nil {
		t.Fatal(err)
	}
	write(20, false)
	if err := d.Cut(disk.Nothing, 1); err != nil {
		t.Fatal(err)
	}
	opt := options(catalog)
	opt.NoSync = false
	s := open(t, opt)
	defer s.Close() // before its disk goes
	kv, _, _, err := s.Get(t.Context(), "n")
	n := 0
	if err == nil {
		_, err = fmt.Sscan(string(kv.Value), &n)
	}
	if err != nil || n < acked {
		t.Errorf("%d was acknowledged, %d is left; %v", acked, n, err)
	}
}
