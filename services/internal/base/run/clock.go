package run

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// Clock returns the wall clock. With Test.Clock it is off by the duration in that file, which a
// task of the group keeps reading.
func (c *Config) Clock(group *Group) func() time.Time {
	if c.Test.Clock == "" {
		return time.Now
	}
	var off atomic.Int64
	read := func() {
		b, _ := os.ReadFile(c.Test.Clock)
		d, _ := time.ParseDuration(strings.TrimSpace(string(b)))
		off.Store(int64(d))
	}
	read()
	group.Go("clock", func(ctx context.Context) error {
		for ctx.Err() == nil {
			time.Sleep(50 * time.Millisecond)
			read()
		}
		return nil
	})
	return func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
}
