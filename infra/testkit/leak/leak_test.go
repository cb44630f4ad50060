package leak

import (
	"testing"
	"time"

	"go.uber.org/goleak"
)

// A goroutine that takes a while to end is not leaked.
func TestFindHasPatience(t *testing.T) {
	before := goleak.IgnoreCurrent()
	go time.Sleep(time.Second)
	if err := Find(before); err != nil {
		t.Error(err)
	}
}
