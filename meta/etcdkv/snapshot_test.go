package etcdkv_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"
)

// etcd receives a copy of the data file, notes that in its log, and then renames the copy.
func TestAMemberThatCrashedBeforeItRenamedAReceivedDataFileStarts(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	opt := options(t.TempDir())
	folder := filepath.Join(opt.Dir, "member", "snap")
	data := filepath.Join(folder, "db")
	write := func(value string, times int) {
		s := open(t, opt)
		for range times {
			store(t, s, value)
		}
		must(s.Close())
	}
	write("old", 1)
	old, err := os.ReadFile(data)
	must(err)
	write("new", 300)
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), filepath.Join(opt.Dir, "member", "wal"))
	must(err)
	received := filepath.Join(folder, fmt.Sprintf("%016x.snap.db", snapshots[len(snapshots)-1].GetIndex()))
	must(errors.Join(os.Rename(data, received), os.WriteFile(data, old, 0o600)))
	wantStored(t, open(t, opt), "new")
}
