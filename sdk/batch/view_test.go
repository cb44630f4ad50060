package batch_test

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
)

func FuzzViewsAgreeWithRecords(f *testing.F) {
	var codec batch.Codec
	for _, compression := range []batch.Compression{batch.None, batch.Zstd} {
		seed, err := codec.Encode([]batch.Record{
			{}, {Key: []byte{}, Value: []byte{}},
			{Key: []byte("k"), Value: make([]byte, 300), Headers: []batch.Header{{Key: "h", Value: []byte("1")}, {Key: "other"}, {Key: "h", Value: []byte("2")}}},
		}, compression, batch.NoProducer())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	f.Fuzz(func(t *testing.T, data []byte) {
		var views []batch.View
		viewErr := codec.Views(data, func(v *batch.View) bool {
			views = append(views, *v)
			return true
		})
		var records []batch.Record
		for r, err := range codec.Records(data) {
			if err != nil {
				return
			}
			records = append(records, r)
		}
		if viewErr != nil || len(views) != len(records) {
			t.Fatalf("%d views (error %v), want %d", len(views), viewErr, len(records))
		}
		for i, r := range records {
			var header []byte
			for _, h := range r.Headers {
				if h.Key == "h" {
					header = h.Value
				}
			}
			if v := &views[i]; !same(v.Key, r.Key) || !same(v.Value, r.Value) || v.Offset != r.Offset || !same(v.Header("h"), header) {
				t.Errorf("view %d = %+v, want %+v", i, v, r)
			}
		}
	})
}
