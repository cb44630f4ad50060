//go:build kafka && system

package kafka

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/sdk"
)

// TestQuota produces and consumes until the broker has throttled both. Each record must be stored
// and read once, and the client must report no error.
func TestQuota(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	// A round of records has about 3 KiB, so the next one has to wait.
	_, err := c.sdk.SetQuota(bounded(t), "default", &sdk.Quota{BytesInPerSecond: new(uint64(2048)), BytesOutPerSecond: new(uint64(2048))})
	check(t, err)
	throttled := func() map[string]uint64 {
		status, err := c.sdk.GetQuota(bounded(t), "default")
		check(t, err)
		counts := map[string]uint64{}
		for _, r := range status.GetBrokers()[0].GetResources() {
			counts[r.GetResource()] = r.GetDelayed() + r.GetRefused()
		}
		return counts
	}
	withEach(t, mainClients, c, func(t *testing.T, name string, d driver) {
		m, before := create(t, c, d, name, 2), throttled()
		d.do(t, request{Op: "join", Member: "reader", Group: name, Topic: m.name})
		eventually(t, func() error {
			m.produce(t, d, "none")
			if now := throttled(); now["bytes_in"] == before["bytes_in"] || now["bytes_out"] == before["bytes_out"] {
				return fmt.Errorf("throttled requests went from %v to %v, want more for bytes_in and bytes_out", before, now)
			}
			return nil
		})
		awaitRecords(t, d, "reader", m.records)
		awaitPositions(t, c, m.name, name, m.ends)
		d.do(t, request{Op: "leave", Member: "reader"})
	})
}
