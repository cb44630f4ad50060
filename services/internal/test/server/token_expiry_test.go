package server_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestNewTokenDeletesThoseThatExpiredAWeekAgo(t *testing.T) {
	const day = 24 * time.Hour
	for name, tc := range map[string]struct {
		clock func(*atomic.Int64) func(*nodetest.Node, *node.Options)
		want  []string
	}{
		"verified clock": {nodetest.SkippedTime, []string{"root", "root.permanent", "root.recent", "root.reused"}},
		"wrong clock":    {nodetest.ShiftedClocks, []string{"root", "root.old", "root.permanent", "root.recent", "root.reused"}},
	} {
		var offset atomic.Int64
		nodetest.Run(t, nodetest.Options{Tokens: true, Tune: tc.clock(&offset)}, func(t *testing.T, c *nodetest.Cluster) {
			client := c.SDK(sdk.Options{})
			create := func(name string, ttl time.Duration) {
				_, err := client.CreateToken(c.Context(), name, []string{"read:*"}, ttl)
				c.Must(err)
			}
			create("permanent", 0)
			create("old", time.Hour)
			create("reused", time.Hour)
			create("recent", 2*day)
			offset.Store(int64(8 * day))
			c.Advance(10 * time.Second)
			create("reused", time.Hour)
			var got []string
			for token, err := range client.Tokens(c.Context()) {
				c.Must(err)
				got = append(got, token.GetId())
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s: tokens = %q, want %q", name, got, tc.want)
			}
		})
	}
}
