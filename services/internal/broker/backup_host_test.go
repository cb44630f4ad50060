package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
)

func TestAnAppendThatMeetsALostManifestHasItRebuilt(t *testing.T) {
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := servicetest.Start(t, servicetest.Options{Twins: broker.Twins{NoScrub: off}})
			id := brokertest.ThreeSegments(n)
			n.Restart(brokertest.Stops["clean stop"](n))
			brokertest.RemoveObjects(n, n.Keys("manifests/")...)
			if err := brokertest.AppendWithin(n, id, replica.Archive, time.Minute, "next"); (err != nil) != off {
				t.Errorf("append with NoScrub %t = %v, want an error only without the scrubber", off, err)
			}
		})
	}
}
