package broker

import (
	"runtime"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
)

func TestStreamsWithEqualSettingsShareTheirFacts(t *testing.T) {
	var table factsTable
	topic := func(policy string) streamFacts {
		var st Stream
		st.Config.Properties = catalog.Properties{"cleanup.policy": policy}
		return table.of(&st)
	}
	first := topic("compact")
	if topic("compact") != first {
		t.Error("equal settings have two copies of their facts, want one")
	}
	if topic("delete") == first {
		t.Error("different settings have the same facts")
	}
}

func TestUnusedFactsAreForgotten(t *testing.T) {
	const rounds, perRound = 10, 100
	var table factsTable
	var st Stream
	kept := table.of(&st)
	for range rounds {
		for range perRound {
			st.Updated++
			table.of(&st)
		}
		runtime.GC()
	}
	if entries := len(table.byHash); entries > 3*perRound {
		t.Errorf("the table has %d entries, want at most %d", entries, 3*perRound)
	}
	if table.of(&Stream{}) != kept {
		t.Error("facts that are in use were forgotten")
	}
}
