package explore

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/services/internal/replica"
)

// A rule that is switched off must be missed in some small world. Those that need more
// than such a world has (a checkpoint, a bucket, another incarnation) have their
// directed scripts beside the core.
// Rows: D5, E2, E7, E8, E16, E18, E19, E20, E21, E22, E23, E24, E26, E27, E28, E29, E31, E32, E33
func TestExploreCatchesTwins(t *testing.T) {
	elections := Options{Elections: 3, Writes: 1}
	power := Options{Elections: 2, Writes: 1, PowerCuts: 1}
	slow := Options{Elections: 2, Writes: 1, SlowDisks: true}
	change := Options{Elections: 1, Writes: 1, Spares: 1, Changes: 1}
	for _, twin := range []struct {
		name string
		off  replica.Twins
		in   Options
	}{
		{"CountUnsynced", replica.Twins{CountUnsynced: true}, power},
		{"CommitByCopies", replica.Twins{CommitByCopies: true}, elections},
		{"BestByLSN", replica.Twins{BestByLSN: true}, elections},
		{"MajorityShort", replica.Twins{MajorityShort: true}, elections},
		{"CountUnadopted", replica.Twins{CountUnadopted: true}, elections},
		{"VectorTooEarly", replica.Twins{VectorTooEarly: true}, elections},
		{"ResumeEpoch", replica.Twins{ResumeEpoch: true}, power},
		{"TruncateAdopted", replica.Twins{TruncateAdopted: true}, elections},
		{"DuplicateAtOnce", replica.Twins{DuplicateAtOnce: true}, Options{Elections: 1, Writes: 2, Resend: true}},
		{"ReplacePair", replica.Twins{ReplacePair: true}, elections},
		{"LowerEpochs", replica.Twins{LowerEpochs: true}, elections},
		{"PromiseUnwritten", replica.Twins{PromiseUnwritten: true}, power},
		{"ConditionFirst", replica.Twins{ConditionFirst: true}, Options{Elections: 1, Writes: 2, Resend: true}},
		{"CountStrangers", replica.Twins{CountStrangers: true}, Options{Elections: 2, Writes: 1, Rots: 1}},
		{"ForgetStranger", replica.Twins{ForgetStranger: true}, Options{Elections: 2, Writes: 1, Rots: 1}},
		{"BaseOverwrites", replica.Twins{BaseOverwrites: true}, Options{Elections: 2, Writes: 1, Rots: 1}},
		{"EndBeforeStop", replica.Twins{EndBeforeStop: true}, slow},
		{"WrittenIsAll", replica.Twins{WrittenIsAll: true}, slow},
		{"OldMajority", replica.Twins{OldMajority: true}, change},
		{"NewMajority", replica.Twins{NewMajority: true}, change},
		{"AbortUnknown", replica.Twins{AbortUnknown: true}, change},
		{"NoCatchUp", replica.Twins{NoCatchUp: true}, change},
		{"CountLeaving", replica.Twins{CountLeaving: true}, Options{Members: 2, Spares: 1, Elections: 1, Writes: 1, Changes: 2}},
		{"LevelAtMark", replica.Twins{LevelAtMark: true}, Options{Elections: 2, Spares: 1, Changes: 1}},
		{"AnyStorage", replica.Twins{AnyStorage: true, CountStrangers: true}, Options{Elections: 2, Writes: 1, PowerCuts: 1, Periodic: true}},
	} {
		if twin.name == "LevelAtMark" && *reach == 0 {
			continue // takes longer than all others together
		}
		t.Run(twin.name, func(t *testing.T) {
			t.Parallel()
			twin.in.Twins = twin.off
			r, err := Run(twin.in)
			if err == nil {
				t.Fatalf("not caught in %v", r)
			}
			t.Logf("%s: caught after %d states: %v", twin.name, r.States, err)
		})
	}
}

// The table of mutations in the README lists every field of Twins.
func TestTableOfTwins(t *testing.T) {
	page, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	all := reflect.TypeFor[replica.Twins]()
	for i := range all.NumField() {
		if name := all.Field(i).Name; !strings.Contains(string(page), "\n| `"+name+"` |") {
			t.Errorf("%s is missing", name)
		}
	}
}
