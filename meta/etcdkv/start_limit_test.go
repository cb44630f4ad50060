package etcdkv

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestAStartWaitsWhileACopyArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opt := Options{Dir: t.TempDir()}.withDefaults()
		write := func(name string, size int) {
			path := filepath.Join(opt.Dir, "member", name)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("wal/0000000000000000-0000000000000000.wal", 1)
		ctx, stop := limitStart(t.Context(), opt)
		defer stop()
		for size := range 20 {
			time.Sleep(opt.StartTimeout / 2)
			write("snap/tmp1", size+1)
		}
		last := time.Now()
		<-ctx.Done()
		if waited := time.Since(last); waited < opt.StartTimeout || waited > opt.StartTimeout+time.Second {
			t.Errorf("the start gave up %v after the last bytes, want %v", waited, opt.StartTimeout)
		}
	})
}
