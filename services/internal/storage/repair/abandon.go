package repair

import (
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/tiering"
)

// Source names the data from which an abandoned shard continues.
type Source string

// The source that reaches furthest is chosen. [KeepsLog] decides a tie.
const (
	FromCopy    Source = "copy"
	FromBucket  Source = "bucket"
	FromNothing Source = "nothing"
)

// Furthest returns the replica from which an abandoned shard should continue. In a tie it
// prefers the leader's, which may still be appending, and then the first in the list.
func Furthest(row catalog.ShardRow, list []Copy) (best Copy) {
	for _, c := range list {
		if c.Lineage == row.Lineage && (replica.Better(c.Epoch, c.Last, best.Epoch, best.Last) || c.Member == row.Leader && c.Epoch == best.Epoch && c.Last == best.Last) {
			best = c
		}
	}
	return best
}

// ChooseSource chooses between the local replica (the zero status if there is none) and the
// newest manifest. The base names the manifest even if the replica reaches further, because only
// the base tells the next lineage what the bucket holds of earlier ones.
func ChooseSource(held replica.Status, manifest *tiering.Manifest) (Source, catalog.Base) {
	var base catalog.Base
	if manifest != nil && manifest.ArchivedEnd > 1 {
		base = archive.BaseOf(manifest)
	}
	switch {
	case KeepsLog(held, base):
		return FromCopy, base
	case !base.IsZero():
		return FromBucket, base
	default:
		return FromNothing, base
	}
}

// KeepsLog reports whether the next lineage continues from a replica's log, and not from the base alone.
//
// A log that ends with the base's last entry, but lacks its mark, has nothing to add. It would have to archive
// those entries again, although it may not have them, and the bucket may have dropped the mark before them.
func KeepsLog(held replica.Status, base catalog.Base) bool {
	missedMark := held.Last == base.Through && held.Last < base.Mark && held.ArchivedEnd <= base.Through
	return held.Last > 0 && held.Last >= base.Through && !missedMark
}

// CheckAbandon refuses to abandon a shard that can still be served, or one with a missing member
// that is not listed as lost. Local is the status of the replica on self, or nil if it has none.
func CheckAbandon(row catalog.ShardRow, self meta.Member, local *replica.Status, copies []Copy, lost []meta.StorageID) error {
	if row.State != catalog.ShardServed {
		return meta.Invalidf("shard %s is %s: it needs no replicas, so there is nothing to abandon", row.ID, row.State)
	}
	healthy := 0
	whole := func(m meta.Member) bool {
		// A member that never held anything of the shard counts as empty.
		return m == self && local == nil || slices.ContainsFunc(copies, func(c Copy) bool { return c.Member == m && c.Whole })
	}
	for _, m := range row.Members {
		if whole(m) {
			healthy++
		}
	}
	if healthy > len(row.Members)/2 {
		if local != nil && local.Serving {
			return meta.Invalidf("shard %s is being served by this broker: there is nothing to abandon", row.ID)
		}
		return meta.Invalidf("shard %s: %d of its %d members are healthy, which is enough to elect a leader; the next append or read starts the election", row.ID, healthy, len(row.Members))
	}
	var missing []string
	for _, m := range row.Members {
		if !whole(m) && !slices.Contains(lost, m.Storage) {
			missing = append(missing, fmt.Sprintf("%s/%s", m.Broker, m.Storage))
		}
	}
	if len(missing) > 0 {
		return meta.Invalidf("shard %s waits for %s: bring it back, or pass its storage id (after the slash) to --lost if it is lost for good", row.ID, strings.Join(missing, ", "))
	}
	for _, id := range lost {
		if !slices.ContainsFunc(row.Members, func(m meta.Member) bool { return m.Storage == id }) {
			return meta.Invalidf("storage %s is not a member of shard %s: `varve shard describe` lists the members", id, row.ID)
		}
	}
	return nil
}

// SharedEnd is the offset below which a lineage that continues from a replica and a base has
// the same records as the row's lineage.
//
// That is not always the end of the replica's log. If another broker has led a later epoch
// than that of the last entry, readers may have seen other records at the same offsets, and
// only the part that the replica knows to be committed is proven.
func SharedEnd(row catalog.ShardRow, self meta.Member, held replica.Status, base catalog.Base) meta.Offset {
	switch {
	case held.Lineage != row.Lineage || !KeepsLog(held, base):
		return base.Next // the replica is not kept, or is not of this lineage
	case held.LastEpoch == row.Epoch,
		held.LastEpoch+1 == row.Epoch && row.Leader == self, // granted to this replica, and never opened
		len(row.Members) == 1 && row.Members[0].Broker == self.Broker:
		return held.Next
	}
	return max(held.Committed, base.Next)
}
