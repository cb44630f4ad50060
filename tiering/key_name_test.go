package tiering

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// keysOf returns a segment, a manifest, an index and a tombstone key of a stream.
func keysOf(n meta.StreamName) []string {
	id := meta.ShardID{Stream: n, Incarnation: 77, Shard: 3}
	return []string{SegmentKey{Shard: id}.String(), ManifestKey(id, ManifestID{1, 2}), indexKey(id, ManifestID{1, 2}, 1), tombstoneKey(n, 77)}
}

func TestGoldenWideNames(t *testing.T) {
	var keys []string
	for _, name := range []string{"Orders", "Ann+x@b.io", "a:b=c/D", strings.Repeat("x", 201), strings.Repeat("aZ+", 83)} {
		keys = append(keys, keysOf(meta.StreamName{Namespace: "logs", Name: name})...)
	}
	golden.File(t, 2, "keys.txt", []byte(strings.Join(keys, "\n")+"\n"))

	want := meta.Tombstone{Stream: meta.StreamName{Namespace: "logs", Name: strings.Repeat("aZ+", 83)}, Through: 77}
	b, err := encodeTombstone(want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeTombstone(golden.File(t, 2, "tombstone.json", b)); err != nil || got != want {
		t.Errorf("decoded tombstone = %+v, %v, want %+v", got, err, want)
	}
}

func TestKeysGiveBackTheName(t *testing.T) {
	names := rapid.Custom(func(t *rapid.T) meta.StreamName {
		return meta.StreamName{
			Namespace: rapid.SampledFrom([]string{"n", strings.Repeat("n", meta.MaxNameLen)}).Draw(t, "namespace"),
			Name:      rapid.StringMatching(`[aA8.:_@=+/-]{1,3}|[A-Za-z0-9._:@=+-]{249}|a{199,202}`).Draw(t, "name"),
		}
	}).Filter(func(n meta.StreamName) bool { return n.Validate() == nil })
	rapid.Check(t, func(t *rapid.T) {
		a, b := names.Draw(t, "a"), names.Draw(t, "b")
		keys := keysOf(a)
		for _, key := range keys {
			if err := bucket.CheckKey(key); err != nil || key != strings.ToLower(key) || len(key) > 649 {
				t.Fatalf("key %q of %d bytes: %v; want a valid key in lower case of at most 649", key, len(key), err)
			}
			if _, path, _ := strings.Cut(key, "/"); a != b && strings.HasPrefix(path, streamPath(b)+"/") {
				t.Fatalf("key %q of %s lies in the folder of %s", key, a, b)
			}
		}
		if k, err := ParseSegmentKey(keys[0]); err != nil || k.Shard.Stream != a {
			t.Fatalf("segment key names %s, %v, want %s", k.Shard.Stream, err, a)
		}
		if f, err := parseManifestKey(keys[1]); err != nil || f.Shard.Stream != a {
			t.Fatalf("manifest key names %s, %v, want %s", f.Shard.Stream, err, a)
		}
		if stone, err := parseTombstoneKey(keys[3]); err != nil || stone.Stream != a {
			t.Fatalf("tombstone key names %s, %v, want %s", stone.Stream, err, a)
		}
		want := streamFolder + streamPath(a) + "/" + meta.Hex(uint64(77)) + "/"
		if got := diskFolder(keys[0]); got != want {
			t.Fatalf("disk cache folder = %q, want %q", got, want)
		}
	})
}

func TestANameHasOneSpellingInKeys(t *testing.T) {
	for _, path := range []string{
		"n/Orders", "n/a@b", "n/~orders/00", "n/~orders/8", "n/~orders/800", "n/~orders/81", "n/~orders/C0", "n/~orders/g0",
		"n/~Orders/80", "n/~0rders/80", "n/~orders", "n/~/", "n/" + strings.Repeat("x", 201),
	} {
		if n, _, ok := cutStreamPath(path + "/file"); ok {
			t.Errorf("%q was read as %s, want it refused", path, n)
		}
	}
}
