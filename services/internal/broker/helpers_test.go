package broker_test

import (
	"time"

	"github.com/varve-io/varve/services/internal/brokertest"
)

// These are the short names by which this package's tests use the shared helpers.
var (
	alone         = brokertest.Alone
	commit        = brokertest.Commit
	copyBucket    = brokertest.CopyBucket
	examine       = brokertest.WantCleanBucket
	fill          = brokertest.Fill
	fromTheBucket = brokertest.WantInBucket
	isErr         = brokertest.WantError
	lost          = brokertest.LoseDisk
	must          = brokertest.Must
	mustSend      = brokertest.MustSend
	newest        = brokertest.Newest
	reached       = brokertest.Position
	restored      = brokertest.Restored
	roles         = brokertest.Roles
	rot           = brokertest.Corrupt
	send          = brokertest.Send
	soon          = brokertest.AppendSoon
	startOf       = brokertest.StartOf
	state         = brokertest.Row
	stops         = brokertest.Stops
	tail          = brokertest.Tail
	take          = brokertest.TakeSnapshot
	trio          = brokertest.Trio
	undelete      = brokertest.Undelete
	want          = brokertest.Want
)

type journal = brokertest.Journal

// hibernateAfter is the server's default. Under -short it is less, because idle brokers run their
// timers through every simulated second.
func hibernateAfter() time.Duration { return brokertest.Size(time.Hour, 5*time.Minute) }
