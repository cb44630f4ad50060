package broker_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/servicetest"
)

var longestName = strings.Repeat("aZ+", 83)

func TestWideNamesNeedTheirFeature(t *testing.T) {
	n := servicetest.Start(t, servicetest.Options{NoFeatures: true})
	ctx, id := n.Context(), n.Create("n/orders")
	wide := meta.StreamName{Namespace: "n", Name: "Orders"}
	calls := map[string]func() error{
		"create": func() error { _, err := n.Broker.Streams().Create(ctx, catalog.CreateStream{Name: wide}); return err },
		"append": func() error {
			_, err := n.Broker.Streams().FindOrCreate(ctx, meta.StreamName{Namespace: "other", Name: strings.Repeat("x", 201)}, 0, false)
			return err
		},
		"commit": func() error { _, err := n.Broker.Commit(ctx, id, broker.Commit{Group: "Billing"}); return err },
	}
	for what, call := range calls {
		var refusal *catalog.NotFinalized
		if err := call(); !errors.As(err, &refusal) || refusal.Feature != catalog.FeatureWideNames {
			t.Errorf("%s: error = %v, want one that names the feature", what, err)
		}
	}
	if err := n.Catalog.FinalizeFeature(ctx, catalog.FeatureWideNames); err != nil {
		t.Fatal(err)
	}
	for what, call := range calls {
		if err := call(); err != nil {
			t.Errorf("%s after finalizing: %v", what, err)
		}
	}
}

func TestWideNamesHibernateAndAreRecreated(t *testing.T) {
	n := servicetest.Start(t, servicetest.Options{Sleep: 50 * time.Millisecond})
	ctx := n.Context()
	ids := map[string]meta.ShardID{}
	for _, name := range []string{"orders", "n/orders", "n/Orders", "n/ORDERS", "n/a+b", "n/a/b", strings.Repeat("n", 200) + "/" + longestName} {
		ids[name] = n.Create(name)
		n.Append(ids[name], name)
	}
	if got := ids["orders"].Stream.String(); got != "default/orders" {
		t.Errorf("stream without a namespace = %s, want default/orders", got)
	}
	for name, id := range ids {
		n.Eventually(name+" hibernates", func() bool {
			row, err := n.Catalog.Shard(ctx, id)
			return err == nil && row.State == catalog.ShardHibernating
		})
	}

	old := "/~orders/80/" + meta.Hex(ids["n/Orders"].Incarnation) + "/"
	if len(n.Keys("streams/n"+old)) == 0 {
		t.Fatalf("no segment below streams/n%s: the bucket has %q", old, n.Keys("streams/"))
	}
	n.Delete(ids["n/Orders"])
	n.Eventually("the deleted stream is purged", func() bool { return len(n.Keys("streams/n"+old))+len(n.Keys("manifests/n"+old)) == 0 })
	ids["n/Orders"] = n.Create("n/Orders")
	n.Append(ids["n/Orders"], "n/Orders")
	for name, id := range ids {
		if got := n.Read(id, 0); !slices.Equal(got, []string{name}) {
			t.Errorf("records of %s = %q, want only its own name", name, got)
		}
	}
}

func TestTheLongestNamesSurviveARestart(t *testing.T) {
	for how, stop := range map[string]func(*servicetest.Node) error{
		"kill": func(n *servicetest.Node) error { n.Kill(); return nil },
		"stop": (*servicetest.Node).Stop,
	} {
		n := servicetest.Start(t, servicetest.Options{})
		id := n.Create(strings.Repeat("n", 200) + "/" + longestName)
		n.Archive(id, "archived")
		if _, err := n.Broker.Commit(n.Context(), id, broker.Commit{Group: longestName, Offset: 1}); err != nil {
			t.Fatal(err)
		}
		n.Append(id, "logged")
		if err := errors.Join(stop(n), n.Open()); err != nil {
			t.Fatalf("%s and start: %v", how, err)
		}
		if got, want := n.Read(id, 0), []string{"archived", "logged"}; !slices.Equal(got, want) {
			t.Errorf("records after a %s = %q, want %q", how, got, want)
		}
		if p, err := n.Broker.Positions(n.Context(), id, longestName); err != nil || len(p.Groups) != 1 || p.Groups[0].Offset != 1 {
			t.Errorf("positions after a %s = %+v, %v, want one at offset 1", how, p.Groups, err)
		}
	}
}
