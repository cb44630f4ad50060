//go:build cost

package cost_test

import (
	"flag"
	"os"
	"runtime"
	"slices"
	"testing"
)

var update = flag.Bool("update", false, "write the measured counts to "+tableFile)

const advice = `To accept changed counts, run "make test-cost ARGS=-update". If one has risen, say why in the commit message.`

// operation is a row of the table.
type operation struct {
	name  string
	unit  string // What the row's counts are for.
	units int    // How many of these one measurement has.
	// run prepares the cluster, calls [world.measure] once, and checks that the work was done.
	run func(w *world)
}

func operations() []operation {
	return slices.Concat(appendOperations(), forwardOperations(), readOperations(), streamOperations(), featureOperations(), recoveryOperations())
}

func TestCost(t *testing.T) {
	// On one thread, the order of goroutines depends little on the machine, and so does the batching of work.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	text, err := os.ReadFile(tableFile)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := parseTable(string(text))
	if err != nil {
		t.Fatalf("%s: %v", tableFile, err)
	}
	all := operations()
	for _, op := range all {
		t.Run(op.name, func(t *testing.T) { check(t, op, rows) })
	}
	if *update {
		if err := os.WriteFile(tableFile, rows.encode(all), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for name := range rows {
		if !slices.ContainsFunc(all, func(op operation) bool { return op.name == name }) {
			t.Errorf("%s has the row %s, which is not an operation", tableFile, name)
		}
	}
	if t.Failed() {
		t.Log(advice)
	}
}

// check measures an operation, and compares it with its row or updates that.
func check(t *testing.T, op operation, rows table) {
	got := measure(t, op)
	if testing.Verbose() {
		t.Logf("for each %s: %s", op.unit, got)
	}
	want, known := rows[op.name]
	switch {
	case *update:
		rows.update(op, got)
	case !known:
		t.Errorf("%s has no row %s", tableFile, op.name)
	default:
		for _, problem := range compare(got, want, op.units) {
			t.Errorf("%s, for each %s: %s", op.name, op.unit, problem)
		}
	}
}
