package brokertest

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering"
)

// Grace is the server's default time between an object becoming garbage and its deletion.
const Grace = 10 * time.Minute

// Collecting returns options with the server's default interval and grace.
func Collecting() servicetest.Options {
	return servicetest.Options{Purge: time.Minute, Tiering: func(o *tiering.Options) { o.Grace = Grace }}
}

// SliceAge is the segment age of the tests of packs, and SliceLimit their --shared-below.
const SliceAge, SliceLimit = 10 * time.Second, 64 << 10

// Slicing turns packs on.
func Slicing(o servicetest.Options) servicetest.Options {
	if o.SharedBelow == 0 {
		o.SharedBelow = SliceLimit
	}
	o.Defaults = o.Defaults.Over(catalog.StreamConfig{SegmentAge: SliceAge})
	return o
}

// Compacting makes small tails share packs, with a round of the compactor every 100 seconds.
func Compacting() servicetest.Options {
	return servicetest.Options{SharedBelow: 4 << 10, Purge: 10 * time.Second, Defaults: catalog.StreamConfig{SegmentAge: 10 * time.Second}}
}

// Size returns full, or short when the tests run with -short.
func Size[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}
