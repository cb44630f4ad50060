package snapshot

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Cuts returns the coordinator's clock up to which a snapshot holds the commits of a namespace.
type Cuts func(namespace string) entry.Stamp

// atomicity finds out whether a snapshot holds each transaction whole or not at all.
type atomicity struct {
	used bool // The cluster may have had transactions before the cuts.
	cuts Cuts // It is nil if there are none.
	err  error
}

var errLateCommit = errors.New("a shard has a commit from after the cut, probably because a leader changed")

func (s *Service) fixCuts(ctx context.Context, id meta.SnapshotID) atomicity {
	cuts, err := s.opts.Host.CutTransactions(ctx, id)
	return atomicity{used: cuts != nil || err != nil, cuts: cuts, err: err}
}

// check notes if the captured state of a shard has a later commit than its cut.
func (a *atomicity) check(snapshot meta.SnapshotID, id meta.ShardID, t *participant.State) {
	last, cut := t.LastCommit(), entry.Stamp{}
	if a.cuts != nil {
		cut = a.cuts(id.Stream.Namespace)
	}
	if a.err == nil && meta.Lineage(last.Lineage).Generation() >= snapshot.Generation && last.Compare(cut) > 0 {
		a.err = errLateCommit
	}
}

// taken returns the id of the snapshot that is being taken, or zero if none is known.
func (s *Service) taken(ctx context.Context) meta.SnapshotID {
	rows, _ := s.opts.Catalog.Snapshots().List(ctx) // Without its cuts, the snapshot turns out not to be atomic.
	if i := slices.IndexFunc(rows, func(r catalog.SnapshotRow) bool { return r.State == catalog.SnapshotTaking }); i >= 0 {
		return rows[i].ID
	}
	return meta.SnapshotID{}
}
