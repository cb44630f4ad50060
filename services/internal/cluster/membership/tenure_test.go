package membership

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestALateRenewalStartsAnotherTenure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lease = 4 * time.Second
		var held tenure
		want := func(when string, from time.Time, covered bool) {
			t.Helper()
			if held.covers(from) != covered {
				t.Errorf("%s, covers = %t, want %t", when, !covered, covered)
			}
		}
		first := time.Now()
		want("before the registration", first, false)
		held.begin(first.Add(lease))
		time.Sleep(lease - time.Second)
		held.extend(time.Now().Add(lease))
		held.extend(first.Add(lease))
		time.Sleep(lease - time.Second)
		want("after a renewal that overtook another", first, true)
		time.Sleep(time.Second)
		want("at the end of the lease", first, false)
		held.extend(time.Now().Add(lease))
		want("after a late renewal", first, false)
		want("from the late renewal on", time.Now(), true)
	})
}
