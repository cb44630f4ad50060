package control

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Releases up to 0.4.0 give a shard to the broker with the highest score.
func TestInternalShardsAreLedWhereEarlierReleasesExpect(t *testing.T) {
	brokers := []catalog.BrokerRow{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	for shard := range uint32(16) {
		id := meta.ShardID{Stream: meta.InternalStream("transactions"), Incarnation: 1, Shard: shard}
		leader := Place(id, brokers, 3)[0].Broker
		for _, b := range brokers {
			if score(id, b.ID) > score(id, leader) {
				t.Errorf("shard %d is led by broker %s, want the one with the highest score, such as %s", shard, leader, b.ID)
			}
		}
	}
}
