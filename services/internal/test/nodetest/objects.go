package nodetest

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// objectKinds has a pattern for the keys of every kind of object. A broker of a test cluster cannot write
// any other, and the tests in scrub_damage_test.go damage one of each kind.
var objectKinds = map[string]*regexp.Regexp{
	"claim":               regexp.MustCompile(`^claims/\w{16}-[0-9a-f-]+\.json$`),
	"level marker":        regexp.MustCompile(`^claims/\w{16}-shared-objects\.json$`),
	"journal checkpoint":  regexp.MustCompile(`^journal/\w{16}-\w{16}-0{16}-\w{16}\.[ab]$`),
	"journal entry":       regexp.MustCompile(`^journal/\w{16}-\w{16}-0*[^0-]\w*-\w{16}\.[ab]$`),
	"manifest":            regexp.MustCompile(`^manifests/.*\w{16}\.json$`),
	"manifest index":      regexp.MustCompile(`^manifests/.*\.index\.json$`),
	"segment":             regexp.MustCompile(`^streams/.*\.seg$`),
	"uploaded pack":       regexp.MustCompile(`^packs/\w+/uploaded/.*\.pack$`),
	"rewritten pack":      regexp.MustCompile(`^packs/\w+/rewritten/.*\.pack$`),
	"index part":          regexp.MustCompile(`^packs/\w+/index/.*\.part$`),
	"draft root":          regexp.MustCompile(`^packs/\w+/drafts/.*\.root$`),
	"root":                regexp.MustCompile(`^roots/\w{16}-\w{16}$`),
	"snapshot descriptor": regexp.MustCompile(`^snapshots/[^/]+/snapshot\.json$`),
	"snapshot part":       regexp.MustCompile(`^snapshots/[^/]+/\w{16}\.part$`),
	"tombstone batch":     regexp.MustCompile(`^tombstones/~files/0{8}-[\w-]+\.[ab]$`),
	"folded tombstones":   regexp.MustCompile(`^tombstones/~files/0*[^0-]\w*-[\w-]+\.[ab]$`),
	"tombstone":           regexp.MustCompile(`^tombstones/.*/\w{16}\.json$`),
}

// ObjectKinds names the kinds of objects that a cluster writes.
func ObjectKinds() []string { return slices.Sorted(maps.Keys(objectKinds)) }

// KindOf returns the kind of an object, or "".
func KindOf(key string) string {
	for kind, pattern := range objectKinds {
		if pattern.MatchString(key) {
			return kind
		}
	}
	return ""
}

// Harm is a way to damage an object.
type Harm string

// The ways. Truncating keeps the first half, and flipping changes one bit in the middle.
const (
	Missing   Harm = "missing"
	Truncated Harm = "truncated"
	Flipped   Harm = "flipped"
)

// Apply damages an object.
func (h Harm) Apply(ctx context.Context, b bucket.Bucket, key string) error {
	data, _, err := b.Load(ctx, key, 1<<30)
	switch {
	case err != nil:
		return err
	case h == Missing:
		return b.Delete(ctx, []string{key})
	case h == Truncated:
		data = data[:len(data)/2]
	default:
		data[len(data)/2] ^= 1
	}
	_, err = b.Put(ctx, key, bucket.Bytes(data), bucket.PutOptions{})
	return err
}

// FlipText changes one bit of a text in every object that has it, and returns their keys.
func FlipText(ctx context.Context, b bucket.Bucket, text string) (keys []string, _ error) {
	objects, err := Objects(ctx, b)
	for key, data := range objects {
		if at := bytes.Index(data, []byte(text)); at >= 0 && err == nil {
			data[at+len(text)/2] ^= 1
			_, err = b.Put(ctx, key, bucket.Bytes(data), bucket.PutOptions{})
			keys = append(keys, key)
		}
	}
	return keys, err
}

// Objects returns the content of a bucket.
func Objects(ctx context.Context, b bucket.Bucket) (map[string][]byte, error) {
	objects := map[string][]byte{}
	for info, err := range b.List(ctx, "", "") {
		var data []byte
		if err == nil {
			data, _, err = b.Load(ctx, info.Key, 1<<30)
		}
		if err == nil {
			objects[info.Key] = data
		} else if !errors.Is(err, bucket.ErrNotExist) {
			return nil, err
		}
	}
	return objects, nil
}

// CloneBucket returns a copy of a bucket in memory.
func CloneBucket(t testing.TB, b bucket.Bucket) bucket.Bucket {
	t.Helper()
	clone := mem.New("clone")
	objects, err := Objects(context.Background(), b)
	for key, data := range objects {
		if err == nil {
			_, err = clone.Put(context.Background(), key, bucket.Bytes(data), bucket.PutOptions{})
		}
	}
	if err != nil {
		t.Fatalf("copying the bucket: %v", err)
	}
	return clone
}
