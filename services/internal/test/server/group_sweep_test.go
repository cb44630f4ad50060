package server_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestSweepRemovesOnlyGroupsWithoutPositions(t *testing.T) {
	for retention, want := range map[string][]string{"168h": {"kept"}, "240h": {"deleted", "kept"}, "0": {"deleted", "kept"}} {
		var skipped atomic.Int64
		options := nodetest.Options{Flags: []string{"--kafka-group-retention=" + retention}, Tune: nodetest.SkippedTime(&skipped)}
		nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
			conn := c.Any().DialKafka()
			for _, name := range []string{"kept", "deleted"} {
				c.Append(c.Create("default/"+name, 1)[0], "one")
				_, err := conn.Do(&kmsg.OffsetCommitRequest{
					Version: 8, Group: name, Generation: -1,
					Topics: []kmsg.OffsetCommitRequestTopic{{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}},
				})
				c.Must(err)
			}
			c.Delete(c.Shard("default/deleted", 0))
			skipped.Store(int64(8 * 24 * time.Hour))
			c.Advance(time.Minute)

			listed, err := conn.Do(&kmsg.ListGroupsRequest{Version: 4})
			c.Must(err)
			var got []string
			for _, g := range listed.(*kmsg.ListGroupsResponse).Groups {
				got = append(got, g.Group)
			}
			slices.Sort(got)
			if position := c.Position(c.Shard("default/kept", 0), "kept"); !slices.Equal(got, want) || position != 1 {
				t.Errorf("retention %s: groups = %q with position %d, want %q with position 1", retention, got, position, want)
			}
		})
	}
}
