package feature_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// stallingPeers runs a function when the coordinator has given the first stamps.
type stallingPeers struct {
	facade.Peers
	stall *atomic.Pointer[func()]
}

func (p *stallingPeers) Forwarder(to api.Hop) facade.Forwarder {
	return stallingForwarder{p.Peers.Forwarder(to), p}
}

type stallingForwarder struct {
	facade.Forwarder
	peers *stallingPeers
}

func (f stallingForwarder) StampCommits(ctx context.Context, r groupapi.StampRequest) ([]groupapi.Stamp, error) {
	stamps, err := f.Forwarder.StampCommits(ctx, r)
	if stall := f.peers.stall.Swap(nil); stall != nil {
		(*stall)()
	}
	return stamps, err
}

// Rows: G3
func TestAStalledCommitDoesNotBringADeletedGroupBack(t *testing.T) {
	for _, tc := range []struct{ committedBefore, leaderMoves bool }{{false, false}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			var stall atomic.Pointer[func()]
			tune := func(_ *nodetest.Node, o *node.Options) {
				o.TuneAPI = func(o *node.APIOptions) { o.Peers = &stallingPeers{o.Peers, &stall} }
			}
			options := nodetest.Options{Brokers: 3, Tune: tune}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				ctx, caller, jobs := t.Context(), api.Caller{}, c.Create("n/jobs", 1)
				c.Fill(jobs, 3)
				consumers := c.Nodes[0].API.Consumers
				ref := groupapi.MemberRef{GroupRef: groupapi.GroupRef{Group: "n/g", Streams: []string{"n/jobs"}}, Member: "m"}
				member, err := consumers.Join(ctx, caller, groupapi.JoinRequest{MemberRef: ref})
				if err != nil {
					t.Fatal(err)
				}
				coordinator := coordinatorOf(c, "g")
				leader := coordinator.Others()[0]
				c.Lead(leader, jobs[0])
				c.Settle()
				commit := func(offset meta.Offset) error {
					_, err := leader.API.Consumers.Commit(ctx, caller, groupapi.MemberCommitRequest{
						Group: "n/g", Member: "m", Stream: api.StreamRef{Name: "n/jobs"},
						Commits: []groupapi.MemberCommit{{Generation: member.Assigned[0].Generation, Offset: &offset}},
					})
					return err
				}
				if tc.committedBefore {
					if err := commit(1); err != nil {
						t.Fatal(err)
					}
				}
				stall.Store(new(func() {
					if tc.leaderMoves {
						c.Lead(coordinator, jobs[0])
						synctest.Wait() // Every broker learns of the new leader.
						defer c.Lead(leader, jobs[0])
					}
					left := consumers.Leave(ctx, caller, ref)
					if _, err := consumers.Delete(ctx, caller, ref.GroupRef); errors.Join(left, err) != nil {
						t.Errorf("leaving: %v; deleting the group: %v", left, err)
					}
				}))
				if err := commit(2); err == nil || api.Classify(err).Class != api.ClassUnknownMember {
					t.Errorf("the stalled commit returned %v, want an unknown member", err)
				}
				if stored, err := leader.Broker.Positions(ctx, jobs[0], "g"); err != nil || len(stored.Groups) > 0 {
					t.Errorf("positions = %+v (error %v), want none", stored.Groups, err)
				}
			})
		})
	}
}
