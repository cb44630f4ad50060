package wal

import (
	"path"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/wal/vfs"
)

// The folder of checkpoints may be a volume of its own, with entries that are not the log's.
func TestSalvageKeepsTheEntriesOfAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, r := killedLog(t)
		xorByte(t, disk, facts(t, disk, FactCheckpoint)[0].File, 30)
		others := []string{"lost+found/17", ".snapshot/daily"}
		for _, name := range others {
			name = path.Join(testDir, checkpointDir, name)
			r.must(vfs.MkdirAllSync(disk, path.Dir(name)))
			r.must(vfs.WriteFile(disk, name, []byte("x")))
		}
		_, err := Salvage(disk, testDir, false)
		r.must(err)
		_, _, err = openDamaged(t, smallOptions(disk))
		r.must(err)
		for _, name := range others {
			_, err := vfs.ReadFile(disk, path.Join(testDir, checkpointDir, name), 1)
			r.must(err)
		}
	})
}
