package dir

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
)

func TestObjectsOfSeveralSteps(t *testing.T) {
	b, want := open(t, t.TempDir()), make([]byte, 3*behindStep+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for key, body := range map[string]bucket.Body{
		"writes-end-at-steps": bucket.Bytes(want),
		"writes-cross-steps":  bucket.Stream(io.MultiReader(bytes.NewReader(want[:7]), bytes.NewReader(want[7:]))),
	} {
		if info, err := b.Put(t.Context(), key, body, bucket.PutOptions{}); err != nil || info.CRC32C != crc.Sum(want) {
			t.Fatalf("%s: %+v, %v", key, info, err)
		}
		if got, _, err := b.Load(t.Context(), key, 4*behindStep); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d other bytes, %v", key, len(got), err)
		}
	}
}
