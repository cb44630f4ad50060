package catalog

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirBases has the bases of each stream's shards under NS/NAME. It exists only in the journal.
const dirBases = "bases/"

// Bases are the bases that the shards of a stream had in one generation. That generation's cluster
// took over no other archive mark of an earlier one.
type Bases struct {
	Incarnation meta.Incarnation `json:"incarnation"`
	Generation  uint32           `json:"generation"`
	ByShard     map[uint32]Base  `json:"shards,omitempty"` // without the zero ones
}

// BasesOf returns the bases of a stream in a cluster of the given generation.
func BasesOf(s StreamShards, generation uint32) Bases {
	b := Bases{Incarnation: s.Stream.Incarnation, Generation: generation, ByShard: map[uint32]Base{}}
	for _, row := range s.Shards {
		if !row.Base.IsZero() {
			b.ByShard[row.ID.Shard] = row.Base
		}
	}
	return b
}

// journalRows returns the journal's rows for a stream, or nothing for an unfinished undelete.
func journalRows(s StreamShards) []kvstore.KeyValue {
	if slices.ContainsFunc(s.Shards, func(row ShardRow) bool { return row.State == ShardFilling && row.Copy == nil }) {
		return nil
	}
	rows := append([]kvstore.KeyValue{{Key: streamKey(s.Stream.Name), Value: EncodeStream(s.Stream)}}, basesOf(s)...)
	for _, t := range s.Timelines {
		op := t.put()
		rows = append(rows, kvstore.KeyValue{Key: op.Key, Value: op.Value})
	}
	return rows
}

// basesOf returns the journal's row for the bases of a stream, or nothing if it has none.
func basesOf(s StreamShards) []kvstore.KeyValue {
	b := BasesOf(s, 0)
	if len(b.ByShard) == 0 {
		return nil
	}
	b.Generation = s.Shards[0].Lineage.Generation()
	op := putRow(dirBases+s.Stream.Name.Escaped(), b)
	return []kvstore.KeyValue{{Key: op.Key, Value: op.Value}}
}

// Journal is the part of a catalog that its journal records. Its Export has no shards. It may have streams
// that its tombstones cover, and may lack streams that were created after its checkpoint with one shard
// and no settings; see [CreateStream.Journaled].
type Journal struct {
	Export
	Bases   map[meta.StreamName]Bases
	Purged  []meta.Tombstone // See [PurgedNames.Through].
	LeftOut []LeftOut
	// Unconfirmed is the result of [Restore.Unconfirmed].
	Unconfirmed string
	// Replicas is the largest argument of [Restore.RaiseReplicas].
	Replicas uint64
	// RewoundBy is the argument of [Restore.NoteRewoundBy], or 0.
	RewoundBy uint32
}

// HasTokens reports whether Tokens are all that the cluster had. Before [FeatureHistory], only snapshots have them.
func (j *Journal) HasTokens() bool { return slices.Contains(j.Features, FeatureHistory) }

// OfOneStream reports whether a row of the journal describes a stream that is not deleted.
func OfOneStream(kv kvstore.KeyValue) bool {
	dirs := []string{dirStreams, dirBases, dirCuts, dirLeftOut}
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(kv.Key, dir) })
}

// Apply adds the newest version of a row. Errors are meta.ErrCorrupt or meta.ErrFormatLevel.
func (j *Journal) Apply(kv kvstore.KeyValue) (err error) {
	switch {
	case len(kv.Value) == 0:
	case kv.Key == keyUnconfirmed:
		j.Unconfirmed, err = decodeRow[string](kv)
	case kv.Key == keyReplicas:
		j.Replicas, err = decodeRow[uint64](kv)
	case kv.Key == keyRewoundBy:
		j.RewoundBy, err = decodeRow[uint32](kv)
	case strings.HasPrefix(kv.Key, dirPurged):
		err = push(&j.Purged, kv, decodePurged)
	case strings.HasPrefix(kv.Key, dirLeftOut):
		err = push(&j.LeftOut, kv, decodeLeftOut)
	case strings.HasPrefix(kv.Key, dirBases):
		err = j.addBases(kv)
	default:
		level := j.Cluster.Level // The cluster's row does not have it.
		err = j.line(kv)
		j.Cluster.Level = max(j.Cluster.Level, level)
	}
	return err
}

func (j *Journal) addBases(kv kvstore.KeyValue) error {
	name, err := meta.UnescapeStreamName(kv.Key[len(dirBases):])
	if err != nil {
		return corrupt(kv, err)
	}
	if j.Bases == nil {
		j.Bases = map[meta.StreamName]Bases{}
	}
	j.Bases[name], err = decodeRow[Bases](kv)
	return err
}
