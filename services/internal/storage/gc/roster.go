package gc

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// roster divides work among the running brokers. Brokers that disagree about who is running
// do some work twice, which is harmless.
type roster struct {
	self   meta.BrokerID
	boot   meta.BootNonce
	others []catalog.BrokerRow
}

func readRoster(ctx context.Context, o Options) (roster, error) {
	rows, err := o.Catalog.Brokers().List(ctx)
	others := slices.DeleteFunc(rows, func(row catalog.BrokerRow) bool { return row.ID == o.Broker })
	return roster{self: o.Broker, boot: o.Boot, others: others}, err
}

// owns reports whether the work with the given key is this broker's. It uses rendezvous
// hashing, so only a departing broker's share moves.
func (r roster) owns(key string) bool {
	own := weight(r.self, key)
	return !slices.ContainsFunc(r.others, func(row catalog.BrokerRow) bool { return weight(row.ID, key) > own })
}

func weight(broker meta.BrokerID, key string) uint64 {
	sum := sha256.Sum256([]byte(string(broker) + "/" + key))
	return binary.BigEndian.Uint64(sum[:])
}

// answers reports whether this broker should look at a note. A leader always does. A running
// holder keeps its note. Any other note is read by the brokers with a replica, one of which may
// be the only one, and by its owner, in case the shard hibernates or is deleted.
func (r roster) answers(n catalog.GarbageNote, held, serving bool) bool {
	if serving || n.Holder == r.boot {
		return true
	}
	if n.Holder != 0 && slices.ContainsFunc(r.others, func(row catalog.BrokerRow) bool { return row.Boot == n.Holder }) {
		return false
	}
	return held || r.owns(n.Shard.Key())
}
