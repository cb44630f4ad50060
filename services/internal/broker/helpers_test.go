package broker_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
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
	trio          = brokertest.Trio
	want          = brokertest.Want
)

type journal = brokertest.Journal

// hibernateAfter is the server's default. Under -short it is less, because idle brokers run their
// timers through every simulated second.
func hibernateAfter() time.Duration { return brokertest.Size(time.Hour, 5*time.Minute) }

func take(t *testing.T, n *servicetest.Node) catalog.SnapshotRow {
	t.Helper()
	return brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
}

func undelete(t *testing.T, n *servicetest.Node, s catalog.SnapshotRow, from, as string, replace bool) (meta.ShardID, error) {
	t.Helper()
	return brokertest.Undelete(t, n.Broker, s, from, as, replace)
}
