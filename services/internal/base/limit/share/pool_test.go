package share

import "testing"

// Small indexes are never given up, so a namespace with many of them can exceed any limit.
//
// Rows: V6
func TestManySmallIndexesDoNotEvictThoseOfAnotherNamespace(t *testing.T) {
	p := Pool{Limit: 100}
	p.Add("many", 1000)
	if !p.Admits("other", 25) {
		t.Fatal("the second namespace was refused a quarter of the limit")
	}
	p.Add("other", 25)
	if many, other := p.Overflows("many"), p.Overflows("other"); !many || other {
		t.Errorf("the first namespace overflows: %t, and the second: %t; want only the first", many, other)
	}
}
