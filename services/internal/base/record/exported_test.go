package record

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestAnExportedLineNamesItsOrigin(t *testing.T) {
	want := sdk.Record{Shard: 3, Incarnation: 1<<60 + 1}
	line, err := (&Encoder{Format: NDJSON, WithStream: true, WithIncarnation: true}).Append(nil, "n/s", &want)
	if err != nil {
		t.Fatal(err)
	}
	var got sdk.Record
	d := NewDecoder(bytes.NewReader(line), DecodeOptions{Format: NDJSON, Exported: true})
	if err := d.Next(&got); err != nil || d.Stream() != "n/s" || got.Shard != want.Shard || got.Incarnation != want.Incarnation {
		t.Errorf("%s is read as %+v of %s (error %v), want %+v of n/s", line, got, d.Stream(), err, want)
	}
}
