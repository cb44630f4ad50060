package catalog

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowsOfAddedShardsAndUndeletedCopies(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 4}
	text := ""
	for _, row.Config = range []StreamConfig{{UnfencedFrom: 2}, {CopyOf: "app/a other/b"}} {
		if got, err := DecodeStream(EncodeStream(row)); got != row || err != nil {
			t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
		}
		if missing := (Export{Streams: []StreamRow{row}}).featuresOfNames(); !slices.Contains(missing, FeatureSafeDefaults) {
			t.Errorf("an import of %+v needs the features %v, want %s among them", row.Config, missing, FeatureSafeDefaults)
		}
		text += string(EncodeStream(row)) + "\n"
	}
	golden.File(t, 6, "added-shards-and-copies.txt", []byte(text))
}

func TestCopyOfAsNamesTheOtherNamesOfTheRecords(t *testing.T) {
	for _, c := range []struct{ copyOf, as, want string }{
		{"", "s", ""},
		{"", "t", "app/s"},
		{"app/r", "s", "app/r"},
		{"app/r", "t", "app/r app/s"},
		{"app/r", "r", "app/s"},
	} {
		row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Config: StreamConfig{CopyOf: c.copyOf}}
		if got := row.CopyOfAs(meta.StreamName{Namespace: "app", Name: c.as}); got != c.want {
			t.Errorf("app/s, a copy of %q, undeleted as %s is a copy of %q, want %q", c.copyOf, c.as, got, c.want)
		}
	}
}
