package journal

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func replicas(n meta.Revision) []kvstore.KeyValue {
	return []kvstore.KeyValue{{Key: "recovery/replicas", Value: fmt.Appendf(nil, `{"level":3,"row":%d}`, n)}}
}

func TestFormatOfAPart(t *testing.T) {
	name := entryID{1, 9, 5}.partName(0)
	want := part{rows: append(replicas(3), kvstore.KeyValue{Key: "recovery/unconfirmed"}), last: true}
	data := golden.File(t, 3, "part.txt", want.encode(name))
	if got, err := decodePart(name, data); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("decoded %v with the error %v, want %v", got, err, want)
	}
	if _, err := decodePart(entryID{1, 10, 5}.partName(0), data); err == nil {
		t.Error("the part is accepted under another name")
	}
	for i := range data {
		flipped := slices.Clone(data)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, data[:i]} {
			if _, err := decodePart(name, damaged); err == nil {
				t.Errorf("%q is accepted", damaged)
			}
		}
	}
}

func FuzzDecodePart(f *testing.F) {
	f.Add(part{rows: replicas(3)}.encode("name"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := decodePart("name", data); err == nil && !bytes.Equal(p.encode("name"), data) {
			t.Errorf("%q is decoded as %v", data, p)
		}
	})
}

func TestReadDoubtsAnIncompleteJournal(t *testing.T) {
	checkpoint, middle, last := entryID{1, 2, 0}, entryID{1, 4, 2}, entryID{1, 6, 4}
	both := func(name string) []string { return []string{name + ".a", name + ".b"} }
	for name, test := range map[string]struct {
		removed, corrupt []string
		want             uint64
		doubt            string
	}{
		"complete":           {want: 6},
		"one copy of each":   {removed: []string{checkpoint.partName(0) + ".a"}, corrupt: []string{last.partName(1) + ".b"}, want: 6},
		"no checkpoint":      {removed: both(checkpoint.partName(1)), doubt: "no readable checkpoint"},
		"lost entry":         {removed: both(middle.partName(0)), want: 6, doubt: "lacks the entry before"},
		"corrupt last entry": {corrupt: both(last.partName(0)), want: 4, doubt: "has no sound copy"},
		"lost last part":     {removed: both(last.partName(1)), want: 4, doubt: "lacks the end"},
	} {
		t.Run(name, func(t *testing.T) {
			objects := map[string][]byte{}
			for _, id := range []entryID{checkpoint, middle, last} {
				for n, p := range []part{{rows: replicas(id.revision)}, {last: true}} {
					for _, key := range both(id.partName(n)) {
						objects[key] = p.encode(id.partName(n))
					}
				}
			}
			b := mem.New("test")
			for key, data := range objects {
				if slices.Contains(test.corrupt, key) {
					data = data[1:]
				}
				if slices.Contains(test.removed, key) {
					continue
				}
				if _, err := b.Put(context.Background(), key, bucket.Bytes(data), bucket.PutOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			got, err := Read(t.Context(), In(b), AllGenerations)
			if err != nil {
				t.Fatal(err)
			}
			if got.Replicas != test.want || !strings.Contains(got.Doubt, test.doubt) || test.doubt == "" && got.Doubt != "" {
				t.Errorf("read the row of revision %d with the doubt %q, want %d and %q", got.Replicas, got.Doubt, test.want, test.doubt)
			}
			bare, err := Verify(t.Context(), In(b), AllGenerations)
			if err != nil || bare.Replicas != got.Replicas || bare.Doubt != got.Doubt || bare.Revision != got.Revision || len(bare.Damaged) != len(got.Damaged) {
				t.Errorf("Verify = %+v, %v, want %+v", bare, err, got)
			}
		})
	}
}
