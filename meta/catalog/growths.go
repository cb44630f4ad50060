package catalog

import (
	"fmt"
	"slices"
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

// GrowthRecord is what a stream's row keeps of a [Growth]. The number after it follows from the next record, or from the row.
type GrowthRecord struct {
	Shards uint32 // The number before the growth.
	Time   meta.Micros
}

// String returns the stored form, which is "SHARDS@TIME".
func (g GrowthRecord) String() string { return fmt.Sprintf("%d@%d", g.Shards, g.Time) }

func parseGrowthRecord(text string) (g GrowthRecord, _ error) {
	_, err := fmt.Sscanf(text, "%d@%d", &g.Shards, &g.Time)
	return g, err
}

// GrowthRecords has the growths of a stream, oldest first. They are stored as one string, separated by spaces.
type GrowthRecords []GrowthRecord

// String returns the stored form.
func (r GrowthRecords) String() string { return joinList(r, " ", GrowthRecord.String) }

// MarshalText implements [encoding.TextMarshaler].
func (r GrowthRecords) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (r *GrowthRecords) UnmarshalText(text []byte) (err error) {
	*r, err = splitList(string(text), " ", parseGrowthRecord)
	return err
}

// with returns a new list that has a further growth. It forgets the oldest one if there are too many.
func (r GrowthRecords) with(shards uint32, at meta.Micros) GrowthRecords {
	all := append(slices.Clip(r), GrowthRecord{shards, at})
	return all[max(0, len(all)-maxGrowths):]
}

// Growths returns the additions of shards since [FeatureSafeDefaults] was enabled, oldest first.
func (r StreamRow) Growths() []Growth {
	var all []Growth
	for _, g := range r.Config.Growths {
		if g.Shards == 0 || g.Shards >= r.Shards { // A restore can have newer settings than shards.
			continue
		}
		if len(all) > 0 {
			all[len(all)-1].Grown = g.Shards
		}
		all = append(all, Growth{Time: g.Time, Shards: g.Shards, Grown: r.Shards})
	}
	return all
}
