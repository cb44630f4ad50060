package catalog

import (
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestTimestampTypesKeepTheNewestChanges(t *testing.T) {
	const changes = maxTimestampChanges + 5
	var types TimestampTypes
	for i := range meta.Micros(changes) {
		types = TimestampTypes{!types.AppendTime, types.Changes.With(10 * (i + 1))}
	}
	kept := len(types.Changes)
	if kept > maxTimestampChanges || len(types.Periods()) != kept+1 {
		t.Fatalf("%d changes and %d periods are kept, want at most %d and one more", kept, len(types.Periods()), maxTimestampChanges)
	}
	for at := meta.Micros(10 * (changes - kept)); at < 10*changes+20; at++ {
		if got, want := types.ShowsAppendTime(at), min(at/10, changes)%2 == 1; got != want {
			t.Errorf("a record of time %d shows its append time: %t, want %t", at, got, want)
		}
	}
	if got := (TimestampChanges{20}).With(10); !slices.Equal(got, TimestampChanges{20, 20}) {
		t.Errorf("changes after the clock has gone back = %q, want them in order", got)
	}
}

func TestGoldenRowsOfTopicSettings(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "orders"}, Incarnation: 7, Shards: 1}
	text := ""
	for _, row.Config = range []StreamConfig{{KafkaRules: true}, {TimestampChanges: TimestampChanges{1000, 2000}}} {
		if got, err := DecodeStream(EncodeStream(row)); !reflect.DeepEqual(got, row) || err != nil {
			t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
		}
		text += string(EncodeStream(row)) + "\n"
	}
	golden.File(t, 5, "topic-settings.txt", []byte(text))
}
