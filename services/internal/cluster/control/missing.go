package control

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Missing is a member of a shard that does not count as things stand.
type Missing struct {
	Member meta.Member
	Why    string
}

// Absent lists the members of a shard that are not there: whose broker is not
// registered, or is under another storage id. Pure.
func Absent(row catalog.ShardRow, brokers []catalog.BrokerRow) (missing []Missing) {
	for _, m := range row.Members {
		i := slices.IndexFunc(brokers, func(b catalog.BrokerRow) bool { return b.ID == m.Broker })
		switch {
		case i < 0:
			missing = append(missing, Missing{m, "its broker is not registered"})
		case brokers[i].Storage != m.Storage:
			missing = append(missing, Missing{m, "its broker holds storage " + brokers[i].Storage.String() + " now, another copy"})
		}
	}
	return missing
}

// Stuck reports whether a broker cannot leave a shard: the shard needs all its members, and every other
// broker that stays is one of them. The numbers of copies are those of [Options]. Pure.
func Stuck(row catalog.ShardRow, brokers []catalog.BrokerRow, of meta.BrokerID, copies, minCopies int) bool {
	return !mayShrink(len(row.Members), copies, minCopies) && !slices.ContainsFunc(brokers, func(b catalog.BrokerRow) bool {
		_, holds := row.Member(b.ID)
		return b.ID != of && !b.Draining && !holds
	})
}
