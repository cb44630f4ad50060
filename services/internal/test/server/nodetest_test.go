package server_test

import (
	"net/http"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func wantValues(t *testing.T, c *nodetest.Cluster, id meta.ShardID, want ...string) {
	t.Helper()
	if got := c.Read(id, 0); !slices.Equal(got, want) {
		t.Fatalf("values = %q, want %q", got, want)
	}
}

func TestOnlyNamesAndAddressesDifferFromTheDefaults(t *testing.T) {
	var got run.Config
	tune := func(_ *nodetest.Node, o *node.Options) { got = *o.Config }
	nodetest.Run(t, nodetest.Options{Tune: tune}, func(t *testing.T, _ *nodetest.Cluster) {
		want := *node.DefaultConfig()
		want.Broker, want.Data, want.Runtime = got.Broker, got.Data, got.Runtime
		want.Listen, want.Kafka.Listen, want.Test.BootID = got.Listen, got.Kafka.Listen, got.Test.BootID
		if !reflect.DeepEqual(got, want) {
			t.Errorf("configuration = %+v, want %+v", got, want)
		}
	})
}

func TestEveryBrokerServesTheThreeProtocols(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("default/s", 1)[0], "one")
		for _, n := range c.Nodes {
			if _, body, err := n.Client.Do(t.Context(), http.MethodGet, "/v1/stream/default/s", nil, nil); string(body) != "one" {
				t.Errorf(`HTTP read at %s = %q, %v; want "one"`, n.ID, body, err)
			}
			response, err := n.DialKafka().Do(&kmsg.ApiVersionsRequest{})
			if err != nil || len(response.(*kmsg.ApiVersionsResponse).ApiKeys) == 0 {
				t.Errorf("Kafka versions at %s = %v, %v; want some", n.ID, response, err)
			}
		}
	})
}

func TestSettleWaitsForFailover(t *testing.T) {
	for name, fail := range map[string]func(*nodetest.Node) (end func()){
		"kill":      func(n *nodetest.Node) func() { n.Kill(); return n.Start },
		"stop":      func(n *nodetest.Node) func() { _ = n.Stop(); return n.Start },
		"power cut": func(n *nodetest.Node) func() { n.PowerCut(vfstest.CrashOptions{}); return n.Start },
		"pause":     (*nodetest.Node).Pause,
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("logs/app", 1)[0]
				c.Append(id, "one")
				old := c.Leader(id)
				end := fail(old)
				c.Settle()
				if c.Leader(id) == old {
					t.Fatalf("broker %s still leads, want another", old.ID)
				}
				c.Append(id, "two")
				end()
				c.Settle()
				c.Lead(old, id)
				wantValues(t, c, id, "one", "two")
			})
		})
	}
}

func TestSettleWaitsForAResumedJob(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		resume := c.PauseJob(job.Archive)
		id := c.Create("logs/app", 1)[0]
		c.Append(id, "one")
		c.Advance(11 * time.Minute)
		if keys := c.Keys("packs/"); len(keys) > 0 {
			t.Fatalf("objects while archiving is paused = %v, want none", keys)
		}
		c.Leader(id).Faults.Inject(fault.Fault{Op: fault.Put, Key: "packs/", Delay: 5 * time.Second})
		resume()
		c.Settle()
		c.Kill()

		restored := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
		if _, err := restored.Restore(restore.Options{}); err != nil {
			t.Fatal(err)
		}
		restored.Start()
		wantValues(t, restored, id, "one")
	})
}
