package wal

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A slow shard has one entry in each group, and therefore an extent for each entry.

func TestScatteredEntriesAreReadIntoOneBuffer(t *testing.T) {
	const count, size = 60, 100
	r := open(t, testOptions(vfstest.NewMem(1)))
	n := r.bind(1)
	for range count {
		r.add(n, 1, size)
	}
	for _, want := range []int{1, 7, count} {
		var buffers, memory int
		c := Cursor{Room: func(n int) []byte {
			buffers++
			memory += n
			return make([]byte, n)
		}}
		entries, err := r.log.ReadOn(n, 1, want*(entry.HeaderSize+size), &c)
		if err != nil || len(entries) != want {
			t.Fatalf("read %d entries with error %v, want %d", len(entries), err, want)
		}
		for _, e := range entries {
			if !bytes.Equal(e.Payload, payload(n, e.LSN, size)) {
				t.Errorf("entry %d has the wrong payload", e.LSN)
			}
		}
		if frames := want * (frame.HeaderSize + entry.HeaderSize + size); buffers != 1 || memory != frames {
			t.Errorf("%d entries took %d buffers with %d bytes, want 1 with %d", want, buffers, memory, frames)
		}
	}
}

// The writer applies a copy forward under the log's mutex. If each copied entry moved all later
// extents, appends would wait for a time that grows with the square of their number.
func TestCopyingScatteredEntriesLeavesTheLaterExtentsInPlace(t *testing.T) {
	const count, copied, size = 1000, 400, 100
	x := newIndex()
	s := x.add(1, meta.ShardID{})
	place := func(lsn meta.LSN) Position { return Position(lsn) * frame.Block }
	apply := func(p placed) {
		if counted, err := x.apply(s, p); !counted || err != nil {
			t.Fatalf("the frame of entry %d did not count: %v", p.header.LSN, err)
		}
	}
	for lsn := meta.LSN(1); lsn <= count; lsn++ {
		apply(placed{kind: frame.Entry, position: place(lsn), size: size, header: entry.Header{LSN: lsn}})
	}
	last := &s.extents[count-1]
	for lsn := meta.LSN(1); lsn <= copied; lsn++ {
		to := place(count+1) + Position(lsn-1)*size
		apply(placed{kind: frame.Relocation, position: to, from: place(lsn), size: size, header: entry.Header{LSN: lsn}})
	}
	if want := (Extent{Position: place(count + 1), Bytes: copied * size, First: 1, Next: copied + 1}); s.extents[0] != want {
		t.Errorf("the first extent is %+v, want %+v", s.extents[0], want)
	}
	if len(s.extents) != 1+count-copied || s.live != count*size {
		t.Errorf("%d extents with %d bytes, want %d with %d", len(s.extents), s.live, 1+count-copied, count*size)
	}
	if &s.extents[len(s.extents)-1] != last {
		t.Error("the last extent was moved")
	}
	new(section).capture(s)
	if &s.extents[len(s.extents)-1] == last {
		t.Error("a checkpoint did not free the memory of the joined extents")
	}
}
