package main

import (
	"testing"

	"github.com/varve-io/varve/loadtest/cluster"
)

func TestHTTPLoadsMeasureEveryRowOnVarve(t *testing.T) {
	o, err := parse([]string{"-only=^http.*/1-node", "-alone", "-rounds=1", "-duration=200ms", "-scale=0.02", "-varve", cluster.Binary(t), "-dir", t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	r, rows := &race{options: o, progress: t.Output(), results: results{}}, chosen(o)
	if err := r.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.runHeats(t.Context(), plan(rows, o), r.measure)
	if want := len(httpRows()) / 2; len(rows) != want {
		t.Fatalf("%d rows were chosen, want %d", len(rows), want)
	}
	for _, row := range rows {
		if figure, ok := r.judge(row); !ok {
			t.Errorf("%s: %s, want a figure", row.name(), figure)
		}
	}
}
