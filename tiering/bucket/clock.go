package bucket

import (
	"context"
	"time"
)

// Clock is a bucket whose store has a clock of its own. A directory has none.
type Clock interface {
	// Time returns the store's current time, to about a second.
	Time(ctx context.Context) (time.Time, error)
}
