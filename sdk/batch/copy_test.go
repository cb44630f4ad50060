package batch_test

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
)

// Views decodes records with short numbers on a faster path, so the batch has both kinds.
func TestABatchCopiedFromItsViewsIsTheSame(t *testing.T) {
	var codec batch.Codec
	k, v := []byte("key"), []byte("value")
	want, err := codec.Encode([]batch.Record{
		{Key: k, Value: v, Time: 1000}, {Key: k, Time: 1001}, {Key: v, Value: k, Time: 3}, {Value: v, Time: 1 << 50},
		{Key: []byte{}, Value: []byte{}, Time: 5000, Headers: []batch.Header{{Key: "h", Value: v}}},
	}, batch.None, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	var b batch.Builder
	if err := codec.Views(want, func(v *batch.View) bool { return b.AddView(v) == nil }); err != nil {
		t.Fatal(err)
	}
	if got, err := codec.Seal(&b, batch.None, batch.NoProducer()); err != nil || !bytes.Equal(got, want) {
		t.Errorf("copy = %x (error %v), want %x", got, err, want)
	}
}
