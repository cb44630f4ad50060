package archive

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// cut is a place in the log at which a snapshot needs a mark to end, because a transaction that it must not
// hold commits next. The shard goes on meanwhile. A cut is never changed, and is lost with the process.
type cut struct {
	snapshot meta.SnapshotID
	lineage  meta.Lineage
	seal     replica.Seal      // It is zero once the mark is in the bucket.
	manifest *tiering.Manifest // Until then it is nil. It has only the fields that name it and its end.
}

func (t *Tracker) currentCut() *cut {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cut
}

// Cut has a mark end where a seal does. The shard calls it under the lock that it held for the seal.
func (t *Tracker) Cut(snapshot meta.SnapshotID, lineage meta.Lineage, seal replica.Seal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cut = &cut{snapshot: snapshot, lineage: lineage, seal: seal}
	t.wantLocked(seal.End - 1)
}

// CutManifest returns the manifest of the last cut and its snapshot. It is nil until the mark is in the bucket.
func (t *Tracker) CutManifest() (*tiering.Manifest, meta.SnapshotID) {
	if c := t.currentCut(); c != nil {
		return c.manifest, c.snapshot
	}
	return nil, meta.SnapshotID{}
}

// seal is [Shard.Seal], but ends at a cut that no mark has reached.
func (t *Tracker) seal() (replica.Seal, meta.Vector, bool) {
	seal, vector, ok := t.shard.Seal()
	if c := t.currentCut(); c != nil && seal.Start < c.seal.End && c.seal.End < seal.End && c.lineage == t.shard.Status().Lineage {
		seal.End, seal.NextOffset, seal.StartOffset, seal.State = c.seal.End, c.seal.NextOffset, c.seal.StartOffset, c.seal.State
	}
	return seal, vector, ok
}

// noteCutLocked keeps the name of a written manifest that ends at the cut.
func (t *Tracker) noteCutLocked(m *tiering.Manifest) {
	if c := t.cut; c != nil && c.manifest == nil && m.Lineage == c.lineage && m.ArchivedEnd == c.seal.End {
		t.cut = &cut{snapshot: c.snapshot, manifest: &tiering.Manifest{
			Lineage: m.Lineage, Mark: m.Mark, Epoch: m.Epoch, ArchivedEnd: m.ArchivedEnd, NextOffset: m.NextOffset,
		}}
	}
}
