package reader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func TestRemaindersAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rs remainders
		entries := []entry.Entry{{Payload: make([]byte, 1<<20)}}
		for i := range meta.Offset(100) {
			rs.put(position{offset: i / 2}, entries)
		}
		if want := maxRemainderBytes / (sizeOf(entries) + remainderOverhead); len(rs.all) != want {
			t.Errorf("%d remainders are kept, want %d", len(rs.all), want)
		}
		for _, want := range []int{1, 0} {
			if got := len(rs.take(position{offset: 49}).entries); got != want {
				t.Errorf("taking the newest remainder gave %d entries, want %d", got, want)
			}
		}
		time.Sleep(remainderTTL)
		if rs.prune(); len(rs.all) != 0 || rs.charged != 0 {
			t.Errorf("%d remainders and %d bytes are left after their time, want none", len(rs.all), rs.charged)
		}
	})
}
