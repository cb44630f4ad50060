package nodetest

import (
	"slices"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal/vfs"
)

// Tune changes what no flag sets. It is called before each start of a broker.
type Tune = func(*Node, *node.Options)

// With returns options that apply more changes after those of o.
func (o Options) With(tunes ...Tune) Options {
	for _, tune := range tunes {
		first := o.Tune
		o.Tune = func(n *Node, options *node.Options) {
			if first != nil {
				first(n, options)
			}
			tune(n, options)
		}
	}
	return o
}

// WithFlags returns options with more flags. A later flag overrides an earlier one.
func (o Options) WithFlags(flags ...string) Options {
	o.Flags = slices.Concat(o.Flags, flags)
	return o
}

// SmallLog sets a budget and a file size below the minimum of the flags, so that a test fills the log
// or its files with little data.
func SmallLog(budget, fileSize int64) Tune {
	return func(_ *Node, o *node.Options) {
		o.Config.WALBudget = run.Bytes(budget)
		o.Config.WALFileSize = run.Bytes(fileSize)
	}
}

// Clock replaces the brokers' wall clock. The bucket keeps the true time.
func Clock(now func() time.Time) Tune {
	return func(_ *Node, o *node.Options) { o.Now = now }
}

// OnDisk puts the log on a file system of the test, such as one that injects faults. [Node.Disk] is
// then unused, so Kill and PowerCut do not affect what the file system holds.
func OnDisk(fs vfs.FS) Tune {
	return func(_ *Node, o *node.Options) { o.FS = fs }
}

// TuneBroker changes the options of package broker, for example to turn on a mutation.
func TuneBroker(change func(*broker.Options)) Tune {
	return func(_ *Node, o *node.Options) { o.TuneBroker = chain(o.TuneBroker, change) }
}

// TuneStore changes the options of package tiering.
func TuneStore(change func(*tiering.Options)) Tune {
	return func(_ *Node, o *node.Options) { o.TuneStore = chain(o.TuneStore, change) }
}

// TuneCatalog changes the options of package catalog.
func TuneCatalog(change func(*catalog.Options)) Tune {
	return func(_ *Node, o *node.Options) { o.TuneCatalog = chain(o.TuneCatalog, change) }
}

// TuneTransport wraps or replaces the calls that a broker makes to other brokers.
func TuneTransport(change func(*Node, *node.Transport)) Tune {
	return func(n *Node, o *node.Options) {
		o.TuneTransport = chain(o.TuneTransport, func(t *node.Transport) { change(n, t) })
	}
}

// chain returns a hook that calls first, unless that is nil, and then second.
func chain[T any](first, second func(*T)) func(*T) {
	if first == nil {
		return second
	}
	return func(options *T) {
		first(options)
		second(options)
	}
}

// WrapCatalog puts a store of the test between each broker and the catalog. The argument of wrap is
// the connection of one process, which ends with that process.
func WrapCatalog(wrap func(*Node, kvstore.KV) kvstore.KV) Tune {
	return func(n *Node, o *node.Options) {
		o.KV = wrappedCatalog{wrap(n, o.KV), membersOnly{o.KV.(node.CatalogStore)}}
	}
}

// wrappedCatalog takes the methods of kvstore.KV from the test's store, and the others from the connection.
type wrappedCatalog struct {
	kvstore.KV
	membersOnly
}

// membersOnly embeds the connection one level deeper, so that the methods of the test's store win.
type membersOnly struct{ node.CatalogStore }
