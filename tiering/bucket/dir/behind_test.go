package dir

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
)

func TestObjectsOfSeveralSteps(t *testing.T) {
	b, want := open(t, t.TempDir()), make([]byte, 3*behindStep+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for key, body := range map[string]bucket.Body{
		"writes-end-at-steps": bucket.Bytes(want),
		"writes-cross-steps":  bucket.Made(buckettest.Maker{Bytes: want, CRC: crc.Sum(want)}),
	} {
		if info, err := b.Put(t.Context(), key, body, bucket.PutOptions{}); err != nil || info.CRC32C != crc.Sum(want) {
			t.Fatalf("%s: %+v, %v", key, info, err)
		}
		if got, _, err := b.Load(t.Context(), key, 4*behindStep); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d other bytes, %v", key, len(got), err)
		}
	}
}

func TestWhatWasDamagedInTheMakingIsNotStored(t *testing.T) {
	b := open(t, t.TempDir())
	_, err := b.Put(t.Context(), "k", bucket.Made(buckettest.Maker{Bytes: []byte("damaged"), CRC: 1}), bucket.PutOptions{})
	if _, there := b.Head(t.Context(), "k"); !errors.Is(err, bucket.ErrCorrupt) || !errors.Is(there, bucket.ErrNotExist) {
		t.Errorf("put: %v; head: %v", err, there)
	}
}

func TestNewObjectsDisplaceTheOldest(t *testing.T) {
	var c cached
	for _, o := range []struct {
		key       string
		size      int64
		displaces string
	}{{"a", mostCached / 2, ""}, {"b", mostCached / 2, ""}, {"c", behindStep - 1, ""}, {"d", behindStep, "a"}, {"e", mostCached + 1, "bde"}, {"f", mostCached, ""}} {
		if got := strings.Join(c.add(bucket.Info{Key: o.key, Size: o.size}), ""); got != o.displaces {
			t.Errorf("%+v: %q", o, got)
		}
	}
}
