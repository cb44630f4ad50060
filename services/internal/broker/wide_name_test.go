package broker_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

var longestName = strings.Repeat("aZ+", 83)

func TestWideNamesHibernateAndAreRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, "--hibernate-after=50ms"}})
		n := c.Nodes[0]
		ctx := c.Context()
		ids := map[string]meta.ShardID{}
		for _, name := range []string{"orders", "n/orders", "n/Orders", "n/ORDERS", "n/a+b", "n/a/b", strings.Repeat("n", 200) + "/" + longestName} {
			ids[name] = n.Create(name)
			n.Append(ids[name], name)
		}
		if got := ids["orders"].Stream.String(); got != "default/orders" {
			t.Errorf("stream without a namespace = %s, want default/orders", got)
		}
		for name, id := range ids {
			c.Eventually(name+" hibernates", func() bool {
				row, err := n.Catalog.Shard(ctx, id)
				return err == nil && row.State == catalog.ShardHibernating
			})
		}

		old := "/~orders/80/" + meta.Hex(ids["n/Orders"].Incarnation) + "/"
		if len(c.Keys("streams/n"+old)) == 0 {
			t.Fatalf("no segment below streams/n%s: the bucket has %q", old, c.Keys("streams/"))
		}
		n.Delete(ids["n/Orders"])
		c.Eventually("the deleted stream is purged", func() bool { return len(c.Keys("streams/n"+old))+len(c.Keys("manifests/n"+old)) == 0 })
		ids["n/Orders"] = n.Create("n/Orders")
		n.Append(ids["n/Orders"], "n/Orders")
		for name, id := range ids {
			if got := n.Read(id, 0); !slices.Equal(got, []string{name}) {
				t.Errorf("records of %s = %q, want only its own name", name, got)
			}
		}
	})
}

func TestTheLongestNamesSurviveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for how, stop := range map[string]func(*nodetest.Node) error{
			"kill": func(n *nodetest.Node) error { n.Kill(); return nil },
			"stop": (*nodetest.Node).Stop,
		} {
			c := nodetest.Start(t, nodetest.Options{})
			n := c.Nodes[0]
			id := n.Create(strings.Repeat("n", 200) + "/" + longestName)
			n.Archive(id, "archived")
			if _, err := n.Broker.Commit(c.Context(), id, broker.Commit{Group: longestName, Offset: 1}); err != nil {
				t.Fatal(err)
			}
			n.Append(id, "logged")
			if err := errors.Join(stop(n), n.TryStart()); err != nil {
				t.Fatalf("%s and start: %v", how, err)
			}
			if got, want := n.Read(id, 0), []string{"archived", "logged"}; !slices.Equal(got, want) {
				t.Errorf("records after a %s = %q, want %q", how, got, want)
			}
			if p, err := n.Broker.Positions(c.Context(), id, longestName); err != nil || len(p.Groups) != 1 || p.Groups[0].Offset != 1 {
				t.Errorf("positions after a %s = %+v, %v, want one at offset 1", how, p.Groups, err)
			}
		}
	})
}
