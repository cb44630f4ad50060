package feature_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// followAdvice checks that status and the metric show an object near a limit, and no longer do once the advice was followed.
func followAdvice(c *nodetest.Cluster, limit, object, advice string, follow func() error) {
	c.T.Helper()
	near := func() bool { return c.Any().Scrape()[fmt.Sprintf("varve_limit_used_ratio{limit=%q}", limit)] >= 0.75 }
	c.Eventually("the metric shows "+limit, near)
	if got := fmt.Sprint(c.Health().GetProblems()); !strings.Contains(got, object) || !strings.Contains(got, advice) {
		c.T.Fatalf("problems = %s, want %q and %q", got, object, advice)
	}
	if why := (adminapi.ClusterHealth{Problems: problem.Decode(c.Health().GetProblemDetails())}).Summary(); why != "" {
		c.T.Errorf("rebalancing is paused by %q, want it to go on", why)
	}
	c.Must(follow())
	c.Eventually("the advice has helped", func() bool { return !near() && len(c.Health().GetProblems()) == 0 })
}

func errorOf[T any](_ T, err error) error { return err }

func TestNearLimitOfPositions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		for i := range 3072 {
			c.Must(errorOf(c.Any().Broker.Commit(t.Context(), id, broker.Commit{Group: fmt.Sprint("g", i)})))
		}
		followAdvice(c, "positions", "shard n/s", "varve group delete", func() error { return errorOf(c.Any().SDK().DeleteGroup(t.Context(), "g0", "n/s")) })
	})
}

func TestNearLimitOfGroups(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		var name group.Name
		consumers, streams := c.Any().Client.Consumers, []string{"n/s"}
		for i, n := 0, 0; n < 768; i++ {
			name = group.Name{Namespace: "n", Group: fmt.Sprint("g", i)}
			if name.Partition() == 0 {
				c.Must(errorOf(consumers.JoinGroup(t.Context(), &varvev1.JoinGroupRequest{Group: name.String(), Streams: streams, Member: "m"})))
				n++
			}
		}
		c.Must(errorOf(consumers.LeaveGroup(t.Context(), &varvev1.LeaveGroupRequest{Group: name.String(), Streams: streams, Member: "m"})))
		followAdvice(c, "groups", "namespace n", "varve group delete", func() error { return errorOf(c.Any().SDK().DeleteGroup(t.Context(), name.String())) })
	})
}

func TestNearLimitOfProducers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		allow := func(n uint64) error {
			return errorOf(c.Any().SDK().UpdateStream(t.Context(), "n/s", &sdk.StreamSettings{ProducersMax: &n}, 0, 0))
		}
		c.Must(allow(4))
		for range 3 {
			c.Must(errorOf(c.SDK(sdk.Options{}).Append(t.Context(), "n/s", []sdk.Record{{Value: []byte("v")}}, sdk.AppendOptions{Idempotent: true})))
		}
		followAdvice(c, "producers", "shard n/s", "--producers-max", func() error { return allow(8) })
	})
}

func TestNearLimitOfATable(t *testing.T) {
	o := nodetest.Options{Tune: func(_ *nodetest.Node, o *node.Options) {
		o.TuneAPI = func(o *node.APIOptions) { o.TableMemory = 1100 << 10 }
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("default")
		client := c.Any().SDK()
		table, err := client.CreateTable(t.Context(), "t", sdk.CreateOptions{Shards: 1})
		c.Must(err)
		allow := func(bytes uint64) error {
			return errorOf(client.UpdateStream(t.Context(), "t", &sdk.StreamSettings{IndexBytes: &bytes}, 0, 0))
		}
		key := func(i int) string { return fmt.Sprintf("%04032d", i) } // It takes 4 KiB.
		c.Must(allow(1 << 20))
		for i := range 207 {
			if i == 192 {
				followAdvice(c, "table_index", "shard default/t", "--index-bytes", func() error { return allow(2 << 20) })
			}
			c.Must(errorOf(table.Put(t.Context(), key(i), []byte("v"))))
		}
		followAdvice(c, "table_memory", "namespace default", "delete keys", func() error { return table.Delete(t.Context(), key(0)) })
	})
}

func TestNearLimitOfAQuota(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 3)
		allow := func(n uint64) error { return errorOf(c.Any().SDK().SetQuota(t.Context(), "n", &sdk.Quota{Shards: &n})) }
		c.Must(allow(4))
		c.Eventually("the metric shows the quota", func() bool { return c.Any().Scrape()[`varve_limit_used_ratio{limit="quota"}`] == 0.75 })
		c.AwaitHealthy()
	})
}

func TestNearLimitOfTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		client, store := c.Any().SDK(), c.Any().Catalog
		c.Must(errorOf(client.CreateToken(t.Context(), "app", []string{"all:*"}, 0)))
		// One change costs much less than a call for each token. The last token has expired, and does not count.
		rows := make([]catalog.TokenRow, 750)
		for i := range rows {
			rows[i] = catalog.TokenRow{ID: fmt.Sprint("root.app.t", i), Hash: fmt.Sprintf("%064x", i), Scopes: []string{"all:*"}}
		}
		rows[749].Expires = 1
		version, err := store.Tokens().Version(t.Context())
		c.Must(err)
		c.Must(errorOf(store.Tokens().Change(t.Context(), version, catalog.TokenChange{Put: rows})))
		followAdvice(c, "token_family", "token root.app", "varve token revoke", func() error { return errorOf(client.RevokeToken(t.Context(), "root.app.t0")) })
	})
}
