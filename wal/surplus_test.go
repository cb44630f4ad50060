package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestSurplusFilesStayForAnHourUnlessTheDiskIsFull(t *testing.T) {
	for name, then := range map[string]func(*testing.T, *vfstest.Mem){
		"an hour":     func(*testing.T, *vfstest.Mem) { time.Sleep(time.Second) },
		"a full disk": func(t *testing.T, disk *vfstest.Mem) { hog(t, disk, "data/hog") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewMem(1)
				disk.SetCapacity(32 * fileSize)
				r := open(t, testOptions(disk))
				n := r.bind(1)
				for r.log.Status().Used < 13*fileSize {
					r.must(r.put(soon(t), n, 3000))
				}
				filled := time.Now()
				time.Sleep(time.Second) // The last file is ready then.
				files := func() int {
					r.log.Gauge()
					synctest.Wait()
					return r.log.Status().Files
				}
				before := files()
				r.log.Drop(n, r.next[n])
				r.must(r.checkpoint())
				time.Sleep(time.Until(filled.Add(keepSurplus - time.Second)))
				if got := files(); got != before {
					t.Errorf("%d files before an hour has passed, want %d", got, before)
				}
				then(t, disk)
				if got := files(); got != 10 {
					t.Errorf("%d files, want the current one, the next and 8 free ones", got)
				}
			})
		})
	}
}
