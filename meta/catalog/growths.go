package catalog

import (
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// LateProducers is for how long after a [Growth] a producer of Varve's SDKs may still divide keys by the old
	// number of shards. It learns the new one from its next answer, and asks for it after a minute of silence.
	LateProducers = 2 * time.Minute

	// maxGrowths is small because every archive mark and manifest repeats the stream's row.
	maxGrowths = 32
)

// Growth is one addition of shards to a stream.
type Growth struct {
	// Time is the append time from which records may be divided among the new number of shards.
	Time meta.Micros
	// Shards is the number before the growth, and Grown the number after it.
	Shards, Grown uint32
}

// MovesKeysBetweenOldShards reports whether a key can move to a shard that existed before. Otherwise each key
// stays, or moves to an added shard.
func (g Growth) MovesKeysBetweenOldShards() bool { return g.Grown%g.Shards != 0 }

// EncodedGrowths has "SHARDS@TIME" for each growth, separated by spaces. It is a string because settings
// are compared and used as keys.
type EncodedGrowths string

// with adds a growth, and forgets the oldest one if there are too many.
func (e EncodedGrowths) with(shards uint32, at meta.Micros) EncodedGrowths {
	all := append(strings.Fields(string(e)), fmt.Sprintf("%d@%d", shards, at))
	return EncodedGrowths(strings.Join(all[max(0, len(all)-maxGrowths):], " "))
}

// Growths returns the additions of shards since [FeatureSafeDefaults] was enabled, oldest first.
func (r StreamRow) Growths() []Growth {
	var all []Growth
	for text := range strings.FieldsSeq(string(r.Config.Growths)) {
		g := Growth{Grown: r.Shards}
		if _, err := fmt.Sscanf(text, "%d@%d", &g.Shards, &g.Time); err != nil {
			continue
		}
		if g.Shards == 0 || g.Shards >= r.Shards { // A restore can have newer settings than shards.
			continue
		}
		if len(all) > 0 {
			all[len(all)-1].Grown = g.Shards
		}
		all = append(all, g)
	}
	return all
}
