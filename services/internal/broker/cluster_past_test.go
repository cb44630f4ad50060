package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// past reads offsets with a broker, from one on to where it says that there is no more, or
// that another one knows.
func past(t *testing.T, b *broker.Broker, id meta.ShardID, from meta.Offset) ([]meta.Offset, error) {
	t.Helper()
	r, err := b.Reads().OpenAt(t.Context(), id, from)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var got []meta.Offset
	for {
		p, err := r.Read(t.Context(), from, 1)
		if err != nil || len(p.Entries) == 0 {
			if err == nil && p.Open {
				t.Errorf("it ends at %d, and may go on", from)
			}
			return got, err
		}
		for ; from < p.Next; from++ {
			got = append(got, from)
		}
	}
}

func span(from, to meta.Offset) (all []meta.Offset) {
	for ; from < to; from++ {
		all = append(all, from)
	}
	return all
}

// Rows: T11. A broker that has nothing to do with a shard serves what is archived, for two
// requests to the first byte, and knows who has the rest. It does not become a holder by that.
func TestT11_AnyBrokerServesThePast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 4})
		id := c.Nodes[0].Create("logs/app")
		for i := range 5 {
			c.Nodes.Archive(id, fmt.Sprint(i))
		}
		c.Nodes.Append(id, "in the log alone")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		row := state(t, c.Nodes[0], id)
		leader := c.Leader(id)
		for _, n := range c.Nodes.Without(leader) {
			var other *meta.NotLeader
			if got, err := past(t, n.Broker, id, 0); !slices.Equal(got, span(0, 5)) || !errors.As(err, &other) || other.Leader != leader.ID || other.Address == "" {
				t.Errorf("broker %s serves %v, %v", n.ID, got, err)
			}
			if _, err := past(t, n.Broker, id, 5); !errors.As(err, &other) {
				t.Errorf("broker %s, asked for what is not archived: %v", n.ID, err)
			}
			_, member := row.Member(n.ID)
			if d, err := n.Broker.Describe(t.Context(), id); err != nil || d.Held != member {
				t.Errorf("broker %s holds it: %v, %v", n.ID, d.Held, err)
			}
			n.Faults.ResetCounts()
			r, err := n.Broker.Reads().OpenAt(t.Context(), id, 2)
			if err != nil {
				t.Fatal(err)
			}
			if p, err := r.Read(t.Context(), 2, 1); err != nil || p.Entries[0].Offset != 2 {
				t.Errorf("%+v, %v", p, err)
			}
			r.Close()
			if all := n.Faults.Count(fault.Any); all > 2 {
				t.Errorf("broker %s sent %d requests to the first byte", n.ID, all)
			}
		}
	})
}

// Rows: T11. The leader and the quorum are lost: the past is read on, at once.
func TestT11_ThePastNeedsNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Archive(id, "0", "1", "2")
		c.Nodes.Append(id, "3")
		leader := c.Leader(id)
		left := c.Nodes.Without(leader)
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		left[0].Kill() // first: the two would find another leader
		leader.Kill()
		began := time.Now()
		r, err := left[1].Broker.Reads().OpenAt(t.Context(), id, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if p, err := r.Read(t.Context(), 0, 1); err != nil || p.Next != 3 || time.Since(began) > time.Second {
			t.Errorf("after %v: %+v, %v", time.Since(began), p, err)
		}
		time.Sleep(10 * time.Second) // Until its lease ends, the reader is sent to the dead leader.
		if p, err := r.Read(t.Context(), 3, 1); !broker.Waits(err) && !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("above what the bucket has: %+v, %v", p, err)
		}
	})
}

// Rows: T14. A sleeping shard is read to its end without being woken. One that was woken a
// moment ago does not pass for a sleeping one: who appended finds the record.
func TestT14_ReadInItsSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Flags: []string{hibernateAfter}})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		c.Nodes.Append(id, "1")
		brokertest.AwaitHibernation(c.Nodes[0], 3*time.Hour+30*time.Minute, id)
		row := state(t, c.Nodes[0], id)
		if row.State != catalog.ShardHibernating {
			t.Fatalf("it is %s", row.State)
		}
		for _, n := range c.Nodes {
			if got, err := past(t, n.Broker, id, 0); err != nil || !slices.Equal(got, span(0, 2)) {
				t.Errorf("%v, %v", got, err)
			}
			if got, err := past(t, n.Broker, id, 2); err != nil || len(got) != 0 {
				t.Errorf("from the tail: %v, %v", got, err)
			}
		}
		if now := state(t, c.Nodes[0], id); now.Revision != row.Revision {
			t.Errorf("it was woken: %+v", now)
		}
		c.Nodes.Append(id, "2")
		for _, n := range c.Nodes {
			if got, err := past(t, n.Broker, id, 0); len(got) != 3 && !errors.As(err, new(*meta.NotLeader)) {
				t.Errorf("after it woke up: %v, %v", got, err)
			}
		}
	})
}

// Rows: N1, N8, B38, B39. Whoever reads a stream at a broker that holds nothing of it hears
// soon that it was deleted, and never sees what has its name now.
func TestN8_AReaderOfThePastHearsOfADelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 4})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Archive(id, "old 0")
		c.Nodes.Archive(id, "old 1")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		readers := map[*nodetest.Node]*reader.Cursor{}
		for _, n := range c.Nodes.Without(c.Leader(id)) {
			r, err := n.Broker.Reads().OpenAt(t.Context(), id, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			if _, err := r.Read(t.Context(), 0, 1); err != nil {
				t.Fatal(err)
			}
			readers[n] = r
		}
		c.Leader(id).Delete(id)
		again := c.Nodes[0].Create("logs/app")
		c.Nodes.Archive(again, "new")
		time.Sleep(6 * time.Second)
		for n, r := range readers {
			if p, err := r.Read(t.Context(), 0, 1); !errors.Is(err, meta.ErrDeleted) {
				t.Errorf("broker %s, after the delete: %+v, %v", n.ID, p, err)
			}
			if _, err := n.Broker.Reads().OpenAt(t.Context(), id, 0); !errors.Is(err, meta.ErrDeleted) {
				t.Errorf("broker %s opens it: %v", n.ID, err)
			}
		}
	})
}

// Rows: T4. What was trimmed is refused with the start that holds, by every broker.
func TestT4_ThePastBeginsAtTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		id := c.Nodes[0].Create("logs/app")
		for i := range 5 {
			c.Nodes.Archive(id, fmt.Sprint(i))
		}
		if _, err := c.Leader(id).Broker.Trim(t.Context(), id, 3); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			var out *meta.OffsetOutOfRange
			if _, err := past(t, n.Broker, id, 1); !errors.As(err, &out) || out.Start != 3 {
				t.Errorf("broker %s: %v", n.ID, err)
			}
			if got, err := past(t, n.Broker, id, 3); !slices.Equal(got, span(3, 5)) {
				t.Errorf("broker %s: %v, %v", n.ID, got, err)
			}
		}
	})
}
