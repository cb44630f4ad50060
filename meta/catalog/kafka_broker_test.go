package catalog_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

func TestKafkaBrokersGetUniqueAndStableNumbers(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	c := setUp(t, kv, catalog.Options{})
	for i, tc := range []struct {
		name meta.BrokerID
		want int32
	}{{"broker-2", 2}, {"varve-0", 0}, {"a", 1}, {"other-2", 3}, {"node-99999999999", 4}, {"a", 1}, {"other-2", 3}} {
		kv.Inject(memkv.LoseAnswer)
		row, err := c.KafkaBrokers().Announce(t.Context(), catalog.KafkaBroker{Broker: tc.name, Host: "h", Port: uint16(i)})
		if err != nil || row.Number != tc.want {
			t.Fatalf("number of %s = %d, %v; want %d", tc.name, row.Number, err, tc.want)
		}
	}
	if rows, err := c.KafkaBrokers().List(t.Context()); err != nil || len(rows) != 5 || rows[1].Port != 5 {
		t.Errorf("rows = %+v, %v; want five, with the last address of each", rows, err)
	}
}
