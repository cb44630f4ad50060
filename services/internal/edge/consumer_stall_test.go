package edge_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/servicetest"
)

// stallingPeers runs a function when the coordinator has given the first stamps.
type stallingPeers struct {
	api.Peers
	stall func()
}

func (p *stallingPeers) Forwarder(to api.Hop) api.Forwarder {
	return stallingForwarder{p.Peers.Forwarder(to), p}
}

type stallingForwarder struct {
	api.Forwarder
	peers *stallingPeers
}

func (f stallingForwarder) StampCommits(ctx context.Context, r api.StampRequest) ([]api.Stamp, error) {
	stamps, err := f.Forwarder.StampCommits(ctx, r)
	if stall := f.peers.stall; stall != nil {
		f.peers.stall = nil
		stall()
	}
	return stamps, err
}

// Rows: G3
func TestAStalledCommitDoesNotBringADeletedGroupBack(t *testing.T) {
	for _, tc := range []struct{ committedBefore, leaderMoves bool }{{false, false}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			groupCluster(t, func(t *testing.T, c *cluster) {
				ctx, caller, jobs := t.Context(), access.Principal{}, c.createJobs("jobs", 1)
				c.addJobs(jobs, 3)
				consumers := c.edges[c.Nodes[0]].api.Consumers
				ref := api.MemberRef{GroupRef: api.GroupRef{Group: "n/g", Streams: []string{"n/jobs"}}, Member: "m"}
				member, err := consumers.Join(ctx, caller, api.JoinRequest{MemberRef: ref})
				if err != nil {
					t.Fatal(err)
				}
				coordinator := c.coordinatorOf("g")
				leader := c.Nodes[slices.IndexFunc(c.Nodes, func(n *servicetest.Node) bool { return n != coordinator })]
				c.Lead(leader, jobs.Shard(0))
				peers := &stallingPeers{Peers: edge.NewPeers(peer.NewDialer(peer.DialOptions{DialContext: c.connect}))}
				service := api.New(api.Options{Broker: leader.Broker, Catalog: leader.Catalog, CatalogMembers: alone{}, Peers: peers, Logger: slog.New(slog.DiscardHandler)})
				commit := func(offset meta.Offset) error {
					_, err := service.Consumers.Commit(ctx, caller, api.MemberCommitRequest{
						Group: "n/g", Member: "m", Stream: api.StreamRef{Name: "n/jobs"},
						Commits: []api.MemberCommit{{Generation: member.Assigned[0].Generation, Offset: &offset}},
					})
					return err
				}
				if tc.committedBefore {
					if err := commit(1); err != nil {
						t.Fatal(err)
					}
				}
				peers.stall = func() {
					if tc.leaderMoves {
						c.Lead(coordinator, jobs.Shard(0))
						defer c.Lead(leader, jobs.Shard(0))
					}
					left := consumers.Leave(ctx, caller, ref)
					if _, err := consumers.Delete(ctx, caller, ref.GroupRef); errors.Join(left, err) != nil {
						t.Errorf("leaving: %v; deleting the group: %v", left, err)
					}
				}
				if err := commit(2); err == nil || api.Classify(err).Class != api.ClassUnknownMember {
					t.Errorf("the stalled commit returned %v, want an unknown member", err)
				}
				if stored, err := leader.Broker.Positions(ctx, jobs.Shard(0), "g"); err != nil || len(stored.Groups) > 0 {
					t.Errorf("positions = %+v (error %v), want none", stored.Groups, err)
				}
			})
		})
	}
}
