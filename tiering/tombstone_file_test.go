package tiering

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func deletedName(name string, through meta.Incarnation) meta.Tombstone {
	return meta.Tombstone{Stream: meta.StreamName{Namespace: "logs", Name: name}, Through: through}
}

func emptyStore(t *testing.T) *Store {
	s, err := New(Options{Bucket: mem.New("b"), Cluster: meta.ClusterID{1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestAStoredTombstoneFileOpens(t *testing.T) {
	want := []meta.Tombstone{deletedName("Wide:1", 5), deletedName("a/b", 77), {Stream: meta.InternalStream("groups"), Through: 3}}
	set := NewTombstoneSet(TombstoneFile{Number: 1, Generation: 2, Version: 3}, append([]meta.Tombstone{deletedName("a/b", 9)}, want...))
	for _, data := range [][]byte{set.data, golden.Once(t, 4, "tombstones.gz", func() []byte { return set.data })} {
		if got, err := decodeTombstoneFile(data); err != nil || !slices.Equal(got, want) {
			t.Errorf("the file has %v (error %v), want %v", got, err, want)
		}
	}
	const key = "tombstones/~files/00000001-00000002-00000003-000000000000004d-00000000000000ff.b"
	if got, ok := ParseTombstoneFile(key); !ok || got != (TombstoneFile{1, 2, 3, 77, 255}) {
		t.Errorf("key %s is read as %#v", key, got)
	}
}

func FuzzTombstoneFile(f *testing.F) {
	f.Add(NewTombstoneSet(TombstoneFile{}, []meta.Tombstone{deletedName("a", 1)}).data)
	f.Fuzz(func(t *testing.T, data []byte) {
		tombstones, _ := decodeTombstoneFile(data)
		set := NewTombstoneSet(TombstoneFile{}, tombstones)
		if got, err := decodeTombstoneFile(set.data); err != nil || !slices.Equal(got, set.Tombstones) {
			t.Errorf("%v is read back as %v (error %v)", set.Tombstones, got, err)
		}
	})
}

func TestAScanFollowsTombstonesThatAreFoldedMeanwhile(t *testing.T) {
	s, want := emptyStore(t), []meta.Tombstone{deletedName("a", 1)}
	batch := NewTombstoneSet(TombstoneFile{}, want)
	err := batch.Put(t.Context(), s)
	var got []meta.Tombstone
	lost, scanErr := TombstoneScan{
		Omit: func(f TombstoneFile) bool {
			if f == batch.TombstoneFile {
				err = errors.Join(err, NewTombstoneSet(TombstoneFile{Number: 1}, want).Put(t.Context(), s), s.bucket.Delete(t.Context(), f.Keys()))
			}
			return false
		},
		Visit: func(set *TombstoneSet) error {
			got = append(got, set.Tombstones...)
			return nil
		},
	}.Run(t.Context(), s)
	if err = errors.Join(err, scanErr); err != nil || len(lost) > 0 || !slices.Equal(got, want) {
		t.Errorf("the scan finds %v and the lost files %v (error %v), want %v", got, lost, err, want)
	}
}

func TestHaveObjectsAmongManyOtherObjects(t *testing.T) {
	s := emptyStore(t)
	put := func(prefix func(meta.ShardID) string, of meta.Tombstone, objects int) {
		for i := range objects {
			key := fmt.Sprint(prefix(meta.ShardID{Stream: of.Stream, Incarnation: of.Through}), i)
			if _, err := s.bucket.Put(t.Context(), key, bucket.Bytes([]byte("x")), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	asked := []meta.Tombstone{deletedName("a", 1), deletedName("a", 2), deletedName("a-b", 1), deletedName("a/b", 1), deletedName("A", 1), deletedName("z", 1)}
	put(manifestPrefix, asked[1], 1)
	put(segmentPrefix, asked[3], 1)
	put(segmentPrefix, asked[4], 1)
	want := map[meta.Tombstone]bool{asked[1]: true, asked[3]: true, asked[4]: true}
	for _, others := range []int{1, 2000} {
		put(segmentPrefix, deletedName("a", 3), others)
		if got, err := HaveObjects(t.Context(), s, asked); err != nil || !maps.Equal(got, want) {
			t.Errorf("beside %d other objects, it finds %v (error %v), want %v", others, got, err, want)
		}
	}
}
