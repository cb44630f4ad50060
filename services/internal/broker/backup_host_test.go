package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnAppendThatMeetsALostManifestHasItRebuilt(t *testing.T) {
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly}, Tune: brokertest.Mutated(broker.Twins{NoScrub: off})})
			n := c.Nodes[0]
			id := brokertest.ThreeSegments(n)
			brokertest.Stops["clean stop"](n)
			n.Start()
			brokertest.RemoveObjects(n, c.Keys("manifests/")...)
			if err := brokertest.AppendWithin(n, id, replica.Archive, time.Minute, "next"); (err != nil) != off {
				t.Errorf("append with NoScrub %t = %v, want an error only without the scrubber", off, err)
			}
		})
	}
}
