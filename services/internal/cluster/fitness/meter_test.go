package fitness

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAnOverdueWriteDoesNotHideWhatProbesHaveFound(t *testing.T) {
	// afterProbes returns the condition of a disk on which probes and a write of the log take equally long.
	afterProbes := func(took time.Duration) Condition {
		m := newMeter(Disk)
		for range window {
			time.Sleep(took)
			m.record(took, nil)
		}
		m.Begin(0)
		m.beginProbe()
		time.Sleep(took - time.Millisecond)
		return m.condition()
	}
	synctest.Test(t, func(t *testing.T) {
		if c := afterProbes(5 * time.Second); !c.fails() {
			t.Errorf("after probes of 5s, condition = %+v, want it to fail", c)
		}
		if c := afterProbes(3 * time.Second); !c.Measured || c.Fastest != 3*time.Second || c.Working != 0 {
			t.Errorf("after probes of 3s, condition = %+v, want it measured as slow, and not working", c)
		}
	})
}
