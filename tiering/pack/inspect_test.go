package pack_test

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
)

// inspectedPack returns a pack with one record in each of two shards.
func inspectedPack(t testing.TB) (data []byte, directory []pack.Entry) {
	var content []*pack.Slice
	for shard := range uint32(2) {
		batch := entry.Entry{Header: entry.Header{Kind: entry.Batch, Level: 1, Lineage: 1, Epoch: 1, LSN: 2, Time: 7}, Payload: make([]byte, 70)}
		batch.Payload[16] = 2 // The version of the batch format.
		binary.BigEndian.PutUint32(batch.Payload[57:], 1)
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Incarnation: 1, Shard: shard}
		s, err := pack.NewSlice(pack.Header{Shard: id, Lineage: 1, Mark: 3, FirstLSN: 1, NextLSN: 3, NextOffset: 1},
			func(yield func(entry.Entry, error) bool) { yield(batch, nil) }, []byte("state"))
		if err != nil {
			t.Fatal(err)
		}
		content = append(content, s)
	}
	data, directory, err := pack.Encode(pack.Key{Generation: 1, Kind: pack.Uploaded}, content)
	if err != nil {
		t.Fatal(err)
	}
	return data, directory
}

// Rows: S5
func TestInspectFindsEveryChangedByte(t *testing.T) {
	data, directory := inspectedPack(t)
	if r := pack.Inspect(directory[0].Pack, data); len(r.Faults) > 0 || len(r.Entries) != 2 || !r.Entries[1].Equal(&directory[1]) {
		t.Fatalf("report of an intact pack = %+v, want its directory and no fault", r)
	}
	for at := range int64(len(data)) {
		changed := slices.Clone(data)
		changed[at] ^= 1
		r := pack.Inspect(directory[0].Pack, changed)
		if len(r.Faults) != 1 || len(r.Entries) != 2 {
			t.Fatalf("byte %d changed: %d slices with faults %v, want both slices and one fault", at, len(r.Entries), r.Faults)
		}
		for _, e := range directory {
			if want := e.At <= at && at < e.At+e.BodyLen(); r.Damaged[e.At] != want {
				t.Fatalf("byte %d changed: the slice at %d is damaged = %v, want %v", at, e.At, r.Damaged[e.At], want)
			}
		}
		if kind := pack.Detect(changed[:pack.FooterSize], changed[len(changed)-pack.FooterSize:]); kind != pack.Uploaded {
			t.Fatalf("byte %d changed: kind = %d, want a pack", at, kind)
		}
	}
}

func FuzzInspect(f *testing.F) {
	data, directory := inspectedPack(f)
	part, _, err := pack.EncodePart(pack.Key{Generation: 1, Kind: pack.Part}, directory)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Add(part)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := pack.Inspect(pack.Key{}, data)
		for _, e := range r.Entries {
			if _, err := e.In(data); err != nil && !r.Damaged[e.At] {
				t.Errorf("the slice at %d is not reported as damaged: %v", e.At, err)
			}
		}
		if _, err := pack.InspectPart(data); err == nil && len(r.Faults) == 0 {
			t.Error("the object is both an intact pack and an intact index part")
		}
	})
}
