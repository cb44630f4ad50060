package broker_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAShortcutOutlivesHibernationButNotADelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{"--hibernate-after=1m"}})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		var via broker.Shortcut
		send := func() error {
			_, err := n.Send(c.Context(), id, broker.Append{
				Batch:     nodetest.Batch(batch.NoProducer(), "old"),
				Admission: broker.Admission{Via: &via},
			})
			return err
		}
		if err := errors.Join(send(), send()); err != nil { // the second finds the shard led
			t.Fatal(err)
		}
		if time.Sleep(10 * time.Minute); n.Broker.Shards() != 0 {
			t.Fatal("the shard does not hibernate")
		}
		if err := errors.Join(send(), send()); err != nil {
			t.Fatalf("after hibernation: %v", err)
		}
		n.Delete(id)
		again := n.Create("logs/app")
		n.Append(again, "new")
		if err := send(); !errors.Is(err, meta.ErrDeleted) {
			t.Errorf("after the delete: %v", err)
		}
		if got := n.Read(again, 0); !slices.Equal(got, []string{"new"}) {
			t.Errorf("the new stream holds %q", got)
		}
	})
}
