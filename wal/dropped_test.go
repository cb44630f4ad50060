package wal

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

const droppedSize, droppedCount = 20_000, 160

// droppedLog has a shard whose entries have all been dropped, in two steps that split an extent.
func droppedLog(t *testing.T) (*rig, ShardNumber) {
	o := testOptions(vfstest.NewMem(1))
	o.FileSize, o.Budget = 1<<20, 12<<20
	r := open(t, o)
	n := r.bind(1)
	for range droppedCount / 4 {
		r.add(n, 4, droppedSize)
	}
	r.log.Drop(n, droppedCount/2+2)
	r.log.Drop(n, droppedCount+1)
	return r, n
}

// readDropped checks every read, and returns how many entries were found at their own offset.
func (r *rig) readDropped(n ShardNumber) (found int) {
	r.t.Helper()
	for lsn := meta.LSN(1); lsn <= droppedCount; lsn++ {
		got := r.log.ReadDropped(n, entryAt(lsn, nil).Offset+3, 3*droppedSize+1000, new(Cursor).room)
		for i, e := range got {
			if i > 2 || got[0].LSN > lsn || e.LSN != got[0].LSN+meta.LSN(i) || !bytes.Equal(e.Payload, payload(n, e.LSN, droppedSize)) {
				r.t.Fatalf("result %d of a read of entry %d has LSN %d, want up to three consecutive, unchanged entries", i, lsn, e.LSN)
			}
		}
		if len(got) > 0 && got[0].LSN == lsn {
			found++
		}
	}
	return found
}

func TestDroppedEntriesAreReadUntilTheirFileIsUsedAgain(t *testing.T) {
	r, n := droppedLog(t)
	if found := r.readDropped(n); found != droppedCount {
		t.Fatalf("found %d entries after the drop, want %d", found, droppedCount)
	}
	r.must(r.checkpoint())
	if found := r.readDropped(n); found < droppedCount/2 {
		t.Fatalf("found %d entries in free files, want most of %d", found, droppedCount)
	}
	other := r.bind(2)
	for range 40 {
		r.add(other, 20, droppedSize)
		r.log.Drop(other, r.next[other])
		r.must(r.checkpoint())
		r.readDropped(n)
	}
	if found := r.readDropped(n); found != 0 || len(r.log.index.dropped) != 0 {
		t.Errorf("found %d entries and the places of %d shards after all files were used again, want none", found, len(r.log.index.dropped))
	}
}

func TestErasedOrReplacedDroppedEntriesAreNotRead(t *testing.T) {
	for name, remove := range map[string]func(*rig, ShardNumber) error{
		"erase":    func(r *rig, _ ShardNumber) error { return r.log.Erase(t.Context(), r.capture) },
		"truncate": func(r *rig, n ShardNumber) error { return r.write(n, Record{Kind: Truncate, LSN: 1}) },
		"base":     func(r *rig, n ShardNumber) error { return r.write(n, Record{Kind: Base, LSN: 1000}) },
		"forget":   func(r *rig, n ShardNumber) error { return r.write(n, Record{Kind: Forget}) },
	} {
		r, n := droppedLog(t)
		r.must(remove(r, n))
		if found := r.readDropped(n); found != 0 {
			t.Errorf("%s: found %d entries, want none", name, found)
		}
	}
}
