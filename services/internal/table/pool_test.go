package table

import "testing"

// Small indexes are never given up, so a namespace with many of them can exceed any limit.
//
// Rows: V6
func TestManySmallIndexesDoNotEvictThoseOfAnotherNamespace(t *testing.T) {
	p := pool{limit: 100}
	p.add("many", 1000)
	if !p.admits("other", 25) {
		t.Fatal("the second namespace was refused a quarter of the limit")
	}
	p.add("other", 25)
	if many, other := p.overflows("many"), p.overflows("other"); !many || other {
		t.Errorf("the first namespace overflows: %t, and the second: %t; want only the first", many, other)
	}
}
