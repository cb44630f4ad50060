package planner

import (
	"cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Stream is one incarnation. Its exported fields are the result of the plan. The others are what the bucket
// says, and exist only while its batch is planned.
type Stream struct {
	Name        meta.StreamName
	Incarnation meta.Incarnation
	Fate        fate
	Row         catalog.StreamRow // with which it is restored
	Shards      []*Shard          // There may be more than the row has.
	LeftOut     *catalog.LeftOut  // It is set if the stream is reserved or discarded.

	// recorded is its newest row in the journal or the snapshot, and bases are its shards' at that time.
	recorded   *catalog.StreamRow
	bases      catalog.Bases
	captured   *catalog.StreamRow // its row in the plan's snapshot
	wasLeftOut *catalog.LeftOut   // by an earlier restore
	exists     bool               // It has a row, an object or a log.
	late       bool               // A cluster has created it after that cluster was replaced.
	archived   bool               // Some snapshot names an archive of it.
	purged     bool               // Its objects show a purge that the journal does not record.
}

// Shard is a shard of a [Stream], and divides its fields in the same way. Its mark is 0 if it continues without
// an archive.
type Shard struct {
	tiering.PastShard
	Of          meta.ShardID
	Captured    *catalog.Base // its base in the plan's snapshot, or nil
	Entries     []pack.Entry  // including those in missing packs
	Listed      bool          // It has manifests or segments.
	ListedBytes int64         // the size of those segments

	Chosen   tiering.ManifestID
	Timeline meta.Timeline // with which it continues
	// Changed is set if the shard differs from the chosen mark. It lacks the segment for the tail.
	Changed  *tiering.Manifest
	FromLogs uint64 // how many records come from surviving logs
	Beyond   []Beyond
	Groups   []SetBack

	Read       bool   // Every record has been read.
	Plain      bool   // Its state is known to have no transactions.
	Unreadable uint64 // how many offsets have missing or damaged objects
	Losses     []tiering.Loss
	Notice     string
	Damage     *catalog.Damage // what is left for a repair

	stream      *Stream
	manifests   []tiering.ManifestID
	sizes       map[string]int64   // of its segments
	lastSegment tiering.ManifestID // the lineage and the first LSN of its newest segment
	uploaded    bool               // A leader has written a segment or a slice.
	timelines   []meta.Timeline    // as the journal and the snapshot record them
	expected    catalog.Base       // the newest mark that any row names
	marked      bool               // The options expect a mark of it.
	unreached   bool               // The snapshot may lack its newest records.
	progress    *catalog.Progress
	tail        *Tail
	known       *soundShard
	// capturedProgress is the progress in the snapshot, if the plan does not return to that.
	capturedProgress *catalog.Progress

	current  meta.Timeline // that of the last cluster
	diverged bool          // That timeline is not proven to have the snapshot's records.
	pinned   bool          // It returns to the snapshot.
	resumed  bool          // It continues from the cluster of the surviving logs, and not from the last one.
	unproven bool          // Nothing says where it has left some earlier lineage.
	moved    bool          // It does, and has later marks.
	open     bool          // Its newest segment may continue the chosen mark.
	trimmed  bool          // It is unreached, and starts later than in the snapshot.
	torn     bool          // It may hold a part of a torn transaction.
}

// soundShard is a mark whose objects an earlier plan has found.
type soundShard struct {
	tiering.PastShard
	Read, Plain bool
}

func (s *Stream) compare(o *Stream) int {
	return cmp.Or(s.Name.Compare(o.Name), cmp.Compare(s.Incarnation, o.Incarnation))
}

// shard returns a shard, and adds it and those before it if necessary.
func (s *Stream) shard(n uint32) *Shard {
	for i := uint32(len(s.Shards)); i <= n; i++ {
		s.Shards = append(s.Shards, &Shard{Of: meta.ShardID{Stream: s.Name, Incarnation: s.Incarnation, Shard: i}, stream: s})
	}
	return s.Shards[n]
}

// restoredShards returns the shards that the new cluster has.
func (s *Stream) restoredShards() []*Shard { return s.Shards[:s.Row.Shards] }

// Records returns how many records can be read.
func (sh *Shard) Records() uint64 {
	offsets := uint64(sh.NextOffset - sh.StartOffset)
	return offsets - min(offsets, sh.Removed+sh.Unreadable)
}

func (sh *Shard) expect(b catalog.Base) {
	if later(markOf(sh.expected), markOf(b)) == markOf(b) {
		sh.expected = b
	}
}

// size is about how much memory the shard takes.
func (sh *Shard) size() int {
	n := 1024 + 512*len(sh.Entries) + 128*len(sh.sizes)
	if m := sh.Changed; m != nil {
		n += len(m.State) + 256*len(m.Segments)
	}
	return n
}

func entriesOf(shards []*Shard) (entries []pack.Entry) {
	for _, sh := range shards {
		entries = append(entries, sh.Entries...)
	}
	return entries
}

func later(a, b tiering.ManifestID) tiering.ManifestID {
	if pack.MarkID(a).Compare(pack.MarkID(b)) < 0 {
		return b
	}
	return a
}

func markOf(b catalog.Base) tiering.ManifestID {
	return tiering.ManifestID{Lineage: b.Lineage, Mark: b.Mark}
}
