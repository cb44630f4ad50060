package brokertest

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Grace is the server's default time between an object becoming garbage and its deletion.
const Grace = 10 * time.Minute

// SliceAge is the segment age of the tests of packs, and SliceLimit their --shared-below.
const SliceAge, SliceLimit = 10 * time.Second, 64 << 10

// Slicing adds SliceAge and SliceLimit as flags. Those that o already has take precedence.
func Slicing(o nodetest.Options) nodetest.Options {
	flags := []string{fmt.Sprint("--segment-age=", SliceAge), fmt.Sprint("--shared-below=", SliceLimit)}
	o.Flags = append(flags, o.Flags...)
	return o
}

// Compacting limits slices to 4 KiB, and gives the compactor of packs a round every 100 seconds.
func Compacting() nodetest.Options {
	return nodetest.Options{Flags: []string{"--shared-below=4KiB", "--sweep-interval=10s", "--segment-age=10s"}}
}

// Mutated switches off safety rules of the brokers, so that a test can show that it notices.
func Mutated(twins broker.Twins) nodetest.Tune {
	return nodetest.TuneBroker(func(o *broker.Options) { o.Twins = twins })
}

// MutatedCatalog is [Mutated] for the rules of the catalog.
func MutatedCatalog(twins catalog.Twins) nodetest.Tune {
	return nodetest.TuneCatalog(func(o *catalog.Options) { o.Twins = twins })
}
