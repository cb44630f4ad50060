package api

import (
	"testing"
)

func TestTryTakeSlotFailsWhileAllSlotsAreTaken(t *testing.T) {
	c := NewBatchCodec(nil)
	for i := range cap(c.slots) {
		if !c.TryTakeSlot() {
			t.Fatalf("slot %d of %d was refused", i+1, cap(c.slots))
		}
	}
	if c.TryTakeSlot() {
		t.Error("a slot beyond the limit was taken")
	}
	c.Leave()
	if !c.TryTakeSlot() {
		t.Error("a slot that was given back was refused")
	}
}
