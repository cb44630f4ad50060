package broker_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// laggingKV is a broker's connection to the catalog, with faults that a test turns on.
type laggingKV struct {
	kvstore.KV
	slowGets    atomic.Bool            // each answer takes a second
	noBrokers   atomic.Bool            // the list of brokers cannot be read
	afterCommit atomic.Pointer[func()] // runs after the next write of a shard's row, whose answer is then lost
}

func (k *laggingKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if k.slowGets.Load() {
		defer time.Sleep(time.Second)
	}
	return k.KV.Get(ctx, key)
}

func (k *laggingKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if k.noBrokers.Load() && strings.Contains(r.Prefix, "brokers") {
		return kvstore.Page{}, meta.ErrUnavailable
	}
	return k.KV.Range(ctx, r)
}

func (k *laggingKV) Commit(ctx context.Context, tx kvstore.Transaction) (kvstore.Result, error) {
	r, err := k.KV.Commit(ctx, tx)
	if len(tx.Then) > 0 && strings.Contains(tx.Then[0].Key, "logs") {
		if after := k.afterCommit.Swap(nil); after != nil {
			(*after)()
			return kvstore.Result{}, meta.ErrUnknown
		}
	}
	return r, err
}

// soleMember is a cluster of two brokers, and a shard that only the first one holds and nobody leads yet.
type soleMember struct {
	*nodetest.Cluster
	member, other *nodetest.Node
	kv            [2]laggingKV
	id            meta.ShardID
}

func newSoleMember(t *testing.T) *soleMember {
	c := &soleMember{}
	c.Cluster = nodetest.Start(t, nodetest.Options{Brokers: 2, Flags: []string{"--replicas=1"}}.With(nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
		c.kv[index(n)].KV = kv
		return &c.kv[index(n)]
	})))
	c.member, c.other = c.Nodes[0], c.Nodes[1]
	c.id = c.other.Create("logs/app")
	self, _ := c.member.Broker.Identity()
	c.grant(true, self)
	return c
}

// grant has the other broker give the member the next epoch.
func (c *soleMember) grant(wrongBoot bool, form ...meta.Member) {
	self, boot := c.member.Broker.Identity()
	if wrongBoot {
		boot++
	}
	row, err := c.other.Catalog.Shard(c.T.Context(), c.id)
	if err == nil {
		_, err = c.other.Catalog.Shards().Grant(c.T.Context(), row, self, boot, form)
	}
	if err != nil {
		c.T.Error(err)
	}
}

// hold changes the members, which needs the row's epoch.
func (c *soleMember) hold(brokers ...meta.BrokerID) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	if _, err := c.member.Broker.Hold(ctx, c.id, brokers); err != nil {
		c.T.Fatalf("changing the members to %v: %v", brokers, err)
	}
}

// The grant comes at each step of the member's own election, and after it.
func TestTheOnlyMemberFollowsAnEpochThatAnotherBrokerGranted(t *testing.T) {
	for step := range 20 {
		wrongBoot, delay := step%2 == 0, time.Duration(step/2)*time.Second+500*time.Millisecond
		t.Run(fmt.Sprintf("after %v, wrong boot %t", delay, wrongBoot), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSoleMember(t)
				c.kv[0].slowGets.Store(true)
				go func() { _, _ = c.member.Broker.Lead(t.Context(), c.id) }()
				time.Sleep(delay)
				c.grant(wrongBoot)
				c.kv[0].slowGets.Store(false)
				time.Sleep(2 * time.Second)
				c.Nodes.Append(c.id, "kept")
				c.hold(c.member.ID, c.other.ID)
				if got := c.Nodes.Read(c.id, 0); !slices.Equal(got, []string{"kept"}) {
					t.Errorf("records = %q, want the one that was appended", got)
				}
			})
		})
	}
}

func TestTheOnlyMemberFollowsAnEpochThatWasGrantedAsTheOthersLeft(t *testing.T) {
	for range 10 { // The watch and the change of members may see the row in either order.
		synctest.Test(t, func(t *testing.T) {
			c := newSoleMember(t)
			c.Nodes.Append(c.id, "kept")
			c.hold(c.member.ID, c.other.ID)
			time.Sleep(time.Second)
			c.kv[0].afterCommit.Store(new(func() { c.grant(true) }))
			_, _ = c.member.Broker.Hold(t.Context(), c.id, []meta.BrokerID{c.member.ID}) // The new epoch may end the call.
			time.Sleep(10 * time.Second)
			if row := shardRow(c.Cluster, c.id); len(row.Members) != 1 {
				t.Fatalf("members = %v, want one", row.Members)
			}
			c.hold(c.member.ID, c.other.ID)
		})
	}
}

func TestABrokerWithOldRegistrationsLeavesTheOnlyMemberItsEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSoleMember(t)
		c.kv[1].noBrokers.Store(true)
		if err := c.member.Stop(); err != nil {
			t.Fatal(err)
		}
		c.member.Start()
		time.Sleep(3 * time.Second)
		c.member.Append(c.id, "one")
		before := shardRow(c.Cluster, c.id).Epoch
		c.Nodes.From(1).Append(c.id, "two")
		if after := shardRow(c.Cluster, c.id).Epoch; after != before {
			t.Errorf("a request to the other broker moved the epoch from %d to %d", before, after)
		}
	})
}
