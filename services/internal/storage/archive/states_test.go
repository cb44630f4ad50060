package archive

import (
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestFullStatesRefuseOnlyTheNamespaceThatHoldsThem(t *testing.T) {
	large, small := meta.StreamName{Namespace: "large", Name: "s"}, meta.StreamName{Namespace: "small", Name: "s"}
	sizes := stateSizes{}
	sizes.add(large, 600)
	sizes.add(meta.DeadLetterStream(large, 1, "q"), 600)
	sizes.add(small, 100)
	pool, full := sizes.pool(1000 * stateShare)
	var a Archiver
	a.shared.crowded.Store(pool)
	if !full || !a.StatesCrowded(large) || a.StatesCrowded(small) {
		t.Errorf("full: %t, refused: %t and %t; want only the first namespace refused", full, a.StatesCrowded(large), a.StatesCrowded(small))
	}
}
