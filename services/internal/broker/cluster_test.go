package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A record that was acknowledged is there after each broker was lost in turn.
func TestD5_AcknowledgedSurvivesEachBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		id := c.Nodes[0].Create("logs/app")
		var want []string
		for round := range 6 {
			for i := range 20 {
				v := fmt.Sprintf("%d.%d", round, i)
				c.Nodes.Append(id, v)
				want = append(want, v)
			}
			if got := c.Nodes.Read(id, 0); !slices.Equal(got, want) {
				t.Fatalf("round %d: %d records, want %d", round, len(got), len(want))
			}
			lost := c.Leader(id)
			lost.Kill()
			c.Nodes.Append(id, "after")
			want = append(want, "after")
			lost.Start()
			brokertest.AwaitReplicas(c, 10*time.Second, id)
		}
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
	})
}

// Rows: E23, E27, E33. A member is replaced while appends go on; the shard then survives
// without the one that left, which forgets its copy.
func TestE23_AMemberIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 4})
		id := c.Nodes[0].Create("logs/app")
		var want []string
		add := func(v string) {
			t.Helper()
			c.Nodes.Append(id, v)
			want = append(want, v)
		}
		for i := range 50 {
			add(fmt.Sprint("before ", i))
		}
		leader := c.Leader(id)
		row, err := leader.Catalog.Shard(c.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		var leaves, joins *nodetest.Node
		for _, n := range c.Nodes {
			self, _ := n.Broker.Identity()
			switch _, member := row.Member(self.Broker); {
			case !member:
				joins = n
			case n != leader:
				leaves = n
			}
		}
		gone, _ := leaves.Broker.Identity()
		comes, _ := joins.Broker.Identity()
		members := append(slices.DeleteFunc(slices.Clone(row.Members), func(m meta.Member) bool { return m == gone }), comes)
		if err := leader.Broker.Move(c.Context(), id, members); err != nil {
			t.Fatal(err)
		}
		add("after")
		brokertest.Await(t, 5*time.Second, "the old replica to be dropped", func() bool {
			return leaves.Broker.Number(id) == 0
		})
		if d, err := leaves.Broker.Describe(c.Context(), id); err != nil || d.Held {
			t.Errorf("the copy that left is still there: %+v, %v", d.Copy, err)
		}
		leaves.Kill()
		leader.Kill() // the newcomer and the third have it all
		add("without both")
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
	})
}

// A member leaves, and its broker forgets the copy. The row that began it comes again, read
// before: the copy that it begins is not taken for the one that is gone.
// Rows: E33
func TestE33_NoTwoCopiesShareAnInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 4})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "x")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		leader := c.Leader(id)
		row, err := leader.Catalog.Shard(c.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		members, leaves := slices.Clone(row.Members), (*nodetest.Node)(nil)
		for _, n := range c.Nodes {
			self, _ := n.Broker.Identity()
			switch i := slices.Index(members, self); {
			case i < 0:
				members = append(members, self)
			case n != leader && leaves == nil:
				leaves, members = n, slices.Delete(members, i, i+1)
			}
		}
		first := leaves.Broker.Instance(id)
		if err := leader.Broker.Move(c.Context(), id, members); err != nil {
			t.Fatal(err)
		}
		brokertest.Await(t, 10*time.Second, "the old replica to be dropped", func() bool {
			return leaves.Broker.Instance(id) == 0
		})
		if now := leaves.Broker.Instance(id); first == 0 || now != 0 {
			t.Fatalf("the copy was instance %d, and after it left it is %d", first, now)
		}
		if err := leaves.Broker.Follow(c.Context(), row); err != nil {
			t.Fatal(err)
		}
		if again := leaves.Broker.Instance(id); again == 0 || again == first {
			t.Errorf("the copies are instances %d and %d", first, again)
		}
	})
}

// Rows: D1, D4, B27. Broker after broker comes back with an empty disk: each is taken for
// what it is, a stranger, and given what the others hold.
func TestD4_WipedBrokersAreFilledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		id := c.Nodes[0].Create("logs/app")
		var want []string
		for i, n := range c.Nodes {
			for j := range 10 {
				v := fmt.Sprintf("%d.%d", i, j)
				c.Nodes.Append(id, v)
				want = append(want, v)
			}
			n.Kill()
			time.Sleep(10 * time.Second)
			n.StartOn(vfstest.NewMem(uint64(10 + i)))
			time.Sleep(time.Minute)
		}
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
	})
}

// Rows: D13, E35. In periodic mode a power cut takes every broker's tail and makes each a
// stranger: the shard waits and says for whom; an abandon, asked of any broker, goes on
// from the furthest copy and says what is given up.
func TestD13_AllStrangersWaitForAWord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Flags: []string{"--fsync=periodic"}})
		id := c.Nodes[0].Create("logs/app")
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			c.Nodes.Append(id, want[i])
			if i < 80 { // a flush comes every 250 ms; the last ones are met by none
				time.Sleep(7 * time.Millisecond)
			}
		}
		var disks []*vfstest.Mem
		for _, n := range c.Nodes {
			disks = append(disks, n.Disk.CrashClone(vfstest.CrashOptions{}))
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for i, n := range c.Nodes {
			n.Flags = append(n.Flags, "--test-boot-id=another")
			n.StartOn(disks[i])
		}
		time.Sleep(5 * time.Second)
		row, err := c.Nodes[0].Catalog.Shard(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Nodes[0].Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "too early")})
		var waits *meta.NoQuorum
		if !errors.As(err, &waits) || len(waits.Waiting) != 3 {
			t.Fatalf("an append to a shard of strangers: %v", err)
		}
		time.Sleep(time.Minute) // whoever tried to lead has given up; everyone says why
		for _, n := range c.Nodes {
			if d, err := n.Broker.Describe(t.Context(), id); err != nil || len(d.Copy.Waiting) != 3 {
				t.Errorf("broker %s says that the shard waits for %q, %v", n.ID, d.Copy.Waiting, err)
			}
		}
		if _, err := c.Nodes[0].Broker.Abandon(t.Context(), id, nil, true); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("an abandon that names nobody: %v", err)
		}
		var lost []meta.StorageID
		for _, m := range row.Members {
			lost = append(lost, m.Storage)
		}
		var a broker.Abandoned
		if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) (err error) {
			a, err = b.Abandon(t.Context(), id, lost, false)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		got := c.Nodes.Read(id, 0)
		if len(got) == 0 || len(got) == len(want) || !slices.Equal(got, want[:len(got)]) || a.Next != meta.Offset(len(got)) || a.Source != broker.FromCopy {
			t.Errorf("%d of %d records are left, the abandon said %+v", len(got), len(want), a)
		}
		brokertest.AwaitReplicas(c, 10*time.Minute, id)
		if row, err = c.Nodes[0].Catalog.Shard(t.Context(), id); err != nil || len(row.Members) != 3 {
			t.Errorf("after a while the shard has members %v, %v", row.Members, err)
		}
	})
}

// Rows: W4. Followers with a fraction of the leader's log fill up while the bucket is away:
// producers are slowed down in time, so that there is room for what makes room.
func TestW4_SmallFollowersDoNotStopALargeLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3}.With(func(n *nodetest.Node, o *node.Options) {
			budget := int64(64 << 20)
			if index(n) > 0 {
				budget /= 2
			}
			nodetest.SmallLog(budget, 4<<20)(n, o)
		}))
		large := c.Nodes[0]
		var id meta.ShardID
		for i := 0; i == 0 || c.Leader(id) != large; i++ {
			id = large.Create(fmt.Sprint("logs/", i))
			c.Nodes.Append(id, "first")
		}
		for _, n := range c.Nodes {
			n.Faults.Outage(bucket.ErrUnavailable)
		}
		value, stored, throttled := strings.Repeat("x", 1<<20), 1, 0
		add := func(patience time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			// The controller may give the shard another leader meanwhile.
			_, err := c.Nodes.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.Producer{ID: int64(stored + throttled)}, value)})
			var full *meta.Throttled
			switch {
			case err == nil:
				stored++
			case errors.As(err, &full):
				throttled++
			default:
				t.Fatalf("after %d records: %v", stored, err)
			}
		}
		for range 60 {
			add(5 * time.Second)
		}
		if throttled == 0 || stored < 10 {
			t.Errorf("%d records were stored and %d refused with the bucket away", stored, throttled)
		}
		for _, n := range c.Nodes {
			n.Faults.Clear()
		}
		time.Sleep(5 * time.Minute)
		before := stored
		for range 60 {
			add(5 * time.Minute)
		}
		if stored != before+60 {
			t.Errorf("with the bucket back %d of 60 records were stored", stored-before)
		}
		if got := c.Nodes.Read(id, 0); len(got) != stored {
			t.Errorf("%d records, want %d", len(got), stored)
		}
	})
}

// cutKV is a catalog that one node may lose touch with.
type cutKV struct {
	kvstore.KV
	cut *atomic.Bool
}

func (k cutKV) err() error {
	if k.cut.Load() {
		return meta.Errorf(meta.ErrUnavailable, "out of reach")
	}
	return nil
}

func (k cutKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if err := k.err(); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	return k.KV.Get(ctx, key)
}

func (k cutKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if err := k.err(); err != nil {
		return kvstore.Result{}, err
	}
	return k.KV.Commit(ctx, t)
}

func (k cutKV) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	if err := k.err(); err != nil {
		return err
	}
	return k.KV.KeepAlive(ctx, id)
}

// Rows: E17, B17, B124. A leader that is cut off from all others answers nobody, says so
// before long, and has nothing to say when it is back.
func TestE17_ALeaderThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cuts := newCuts(3)
		c := trio(t, nodetest.Options{}, cuts.wrap)
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "before")
		old := c.Leader(id)
		for i, n := range c.Nodes {
			if n == old {
				cuts[i].Store(true)
				continue
			}
			c.Cut(n, old)
			c.Cut(old, n)
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := old.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "to nobody")})
		var failure *broker.Failure
		if !errors.As(err, &failure) || !failure.Unknown || ctx.Err() != nil {
			t.Errorf("after %v the old leader says %v", time.Since(began), err)
		}
		// Its watches are not cut, so it may also have heard that it no longer leads.
		_, err = old.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "refused")})
		if !errors.Is(err, meta.ErrUnavailable) && !errors.As(err, new(*meta.NotLeader)) {
			t.Errorf("later it says %v", err)
		}
		others := c.Nodes.Without(old)
		others.Append(id, "after")
		for i, n := range c.Nodes {
			cuts[i].Store(false)
			if n != old {
				c.Heal(n, old)
			}
		}
		time.Sleep(time.Minute)
		c.Nodes.Append(id, "healed")
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, []string{"before", "after", "healed"}) {
			t.Errorf("%q", got)
		}
		old.Kill()
		if got := others.Read(id, 0); !slices.Equal(got, []string{"before", "after", "healed"}) {
			t.Errorf("without the old leader: %q", got)
		}
	})
}

// A broker that drains goes on draining when its lease ran out; a new start ends it.
func TestADrainOutlivesTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away := newCuts(2)
		c := nodetest.Start(t, nodetest.Options{Brokers: 2, Tune: away.wrap})
		drains := func(n int) bool {
			t.Helper()
			rows, err := c.Nodes[0].Catalog.Brokers().List(t.Context())
			if err != nil || len(rows) != n {
				t.Fatalf("%d brokers are registered, %v; want %d", len(rows), err, n)
			}
			return rows[n-1].Draining
		}
		time.Sleep(2 * time.Second)
		if _, err := c.Nodes[0].Catalog.Brokers().Drain(t.Context(), c.Nodes[1].ID, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		away[1].Store(true)
		time.Sleep(10 * time.Second)
		drains(1)
		away[1].Store(false)
		time.Sleep(10 * time.Second)
		if !drains(2) {
			t.Error("with another lease it drains no longer")
		}
		c.Nodes[1].Kill()
		c.Nodes[1].Start()
		if drains(2) {
			t.Error("a new start drains")
		}
	})
}

// The leader's own place is given to another broker: that one joins, another leads, and
// the old leader leaves. A lone copy moves so, too.
func TestALeaderMovesAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for copies := range 3 {
			c := nodetest.Start(t, nodetest.Options{Brokers: 4, Flags: []string{fmt.Sprint("--replicas=", copies+1)}})
			id := c.Nodes[0].Create("logs/app")
			c.Nodes.Append(id, "before")
			leader := c.Leader(id)
			row, err := leader.Catalog.Shard(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			var stay, free []meta.BrokerID
			for _, n := range c.Nodes {
				if _, member := row.Member(n.ID); !member {
					free = append(free, n.ID)
				} else if n != leader {
					stay = append(stay, n.ID)
				}
			}
			if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error {
				_, err := b.Hold(t.Context(), id, append(stay, free[0]))
				return err
			}); err != nil {
				t.Fatalf("%d copies: %v", copies+1, err)
			}
			leader.Kill()
			c.Nodes.Append(id, "after")
			if got := c.Nodes.Read(id, 0); !slices.Equal(got, []string{"before", "after"}) {
				t.Errorf("%d copies: %q", copies+1, got)
			}
		}
	})
}
