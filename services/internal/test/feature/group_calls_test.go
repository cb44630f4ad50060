package feature_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: G3, G4
func TestConsumerCallsWorkThroughEveryBrokerAndRefuseBadInput(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 3), 5)
		ctx := t.Context()
		for i, broker := range c.Nodes {
			client, name := broker.Client.Consumers, fmt.Sprint("n/g", i)
			joined, err := client.JoinGroup(ctx, &varvev1.JoinGroupRequest{Group: name, Streams: []string{"n/jobs"}})
			if err != nil {
				t.Fatal(err)
			}
			id, generation := joined.GetMember().GetId(), joined.GetMember().GetGeneration()
			commit := func(member string, commits ...*varvev1.ShardCommit) error {
				_, err := client.CommitShards(ctx, &varvev1.CommitShardsRequest{Group: name, Member: member, Stream: "n/jobs", Commits: commits})
				return err
			}
			at := func(shard uint32, generation, offset uint64) *varvev1.ShardCommit {
				return &varvev1.ShardCommit{Shard: shard, Generation: generation, Offset: &offset, Metadata: "note", LeaderEpoch: 7}
			}
			if err := commit(id, at(0, generation, 1), at(1, generation, 2), at(2, generation, 3)); err != nil {
				t.Fatal(err)
			}
			nodetest.Refused(t, commit(id, at(0, generation, 5), at(1, generation+1, 5)), varvev1.Reason_REASON_NOT_ASSIGNED)
			nodetest.Refused(t, commit("other", at(0, generation, 5)), varvev1.Reason_REASON_UNKNOWN_MEMBER)
			nodetest.Refused(t, commit("", at(0, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			nodetest.Refused(t, commit(id, at(0, generation, 5), at(0, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			nodetest.Refused(t, commit(id, at(3, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			nodetest.Refused(t, commit(id, at(0, generation, 6)), varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE)
			nodetest.Refused(t, commit(id), varvev1.Reason_REASON_INVALID_ARGUMENT)
			_, err = client.Heartbeat(ctx, &varvev1.HeartbeatRequest{Group: "n/unknown", Streams: []string{"n/jobs"}, Member: id})
			nodetest.Refused(t, err, varvev1.Reason_REASON_UNKNOWN_MEMBER)
			_, err = client.DescribeGroup(ctx, &varvev1.DescribeGroupRequest{Group: "n/unknown"})
			nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
			_, err = client.DeleteGroup(ctx, &varvev1.DeleteGroupRequest{Group: "n/unknown", Streams: []string{"n/jobs"}})
			nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
			_, err = client.ListGroups(ctx, &varvev1.ListGroupsRequest{Partition: proto.Uint32(16)})
			nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)

			progress, err := client.GetProgress(ctx, &varvev1.GetProgressRequest{Group: name, Stream: "n/jobs"})
			if err != nil || len(progress.GetShards()) != 3 {
				t.Fatalf("progress = %v, %v, want three shards", progress, err)
			}
			for n, s := range progress.GetShards() {
				if s.GetOffset() != uint64(n+1) || s.GetLag() != uint64(4-n) || s.GetMetadata() != "note" || s.GetLeaderEpoch() != 7 {
					t.Errorf("through broker %s, shard %d has %v, want only the first commit", broker.ID, n, s)
				}
			}
			var listed []string
			for page := (&varvev1.ListGroupsResponse{}); len(listed) == 0 || page.GetNextPageToken() != ""; {
				if page, err = client.ListGroups(ctx, &varvev1.ListGroupsRequest{Namespace: "n", PageSize: 2, PageToken: page.GetNextPageToken()}); err != nil {
					t.Fatal(err)
				}
				for _, g := range page.GetGroups() {
					listed = append(listed, g.GetName())
				}
			}
			if want := []string{"n/g0", "n/g1", "n/g2"}[:i+1]; !slices.Equal(listed, want) {
				t.Errorf("groups = %q, want %q", listed, want)
			}
		}

		sums := map[string]float64{}
		for _, n := range c.Nodes {
			for name, value := range n.Scrape() {
				if strings.HasPrefix(name, "varve_group_") {
					sums[name] += value
				}
			}
		}
		if sums["varve_group_lag_records"] != 27 || sums["varve_group_members"] != 3 || sums["varve_group_commits_refused_total"] != 6 {
			t.Errorf("the metrics add up to %v, want a lag of 27, 3 members and 6 refused commits", sums)
		}
	})
}

// streamsInToken allows consuming the streams whose names appear in the caller's token.
type streamsInToken struct{}

func (streamsInToken) Authorize(_ context.Context, p access.Principal, a access.Action) error {
	if p.Token() == "" { // The test creates its streams without a token.
		return nil
	}
	if a.Verb == access.Describe && a.Stream == "" || a.Verb == access.Consume && slices.Contains(strings.Fields(p.Token()), a.Stream) {
		return nil
	}
	return meta.ErrDenied
}

func TestGroupsShowAndChangeOnlyTheCallersStreams(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{Tune: func(_ *nodetest.Node, o *node.Options) {
		o.TuneAPI = func(o *node.APIOptions) { o.Authorizer = streamsInToken{} }
	}})
	c.Create("n/mine", 1)
	c.Create("n/theirs", 1)
	s := c.Any().API.Consumers
	ctx, me, both := c.Context(), api.Caller{Principal: access.Bearer("mine")}, api.Caller{Principal: access.Bearer("mine theirs")}
	member := func(id string, streams ...string) groupapi.MemberRef {
		return groupapi.MemberRef{GroupRef: groupapi.GroupRef{Group: "n/g", Streams: streams}, Member: id}
	}
	for _, ref := range []groupapi.MemberRef{member("both", "n/mine", "n/theirs"), member("secret", "n/theirs")} {
		if _, err := s.Join(ctx, both, groupapi.JoinRequest{MemberRef: ref}); err != nil {
			t.Fatal(err)
		}
	}
	_, joining := s.Join(ctx, me, groupapi.JoinRequest{MemberRef: member("me", "n/mine", "n/theirs")})
	_, committing := s.Commit(ctx, me, groupapi.MemberCommitRequest{Group: "n/g", Member: "both", Stream: api.StreamRef{Name: "n/theirs"}})
	_, reading := s.Progress(ctx, me, groupapi.ProgressRequest{Group: "n/g", Stream: api.StreamRef{Name: "n/theirs"}})
	_, deleting := s.Delete(ctx, me, member("", "n/theirs").GroupRef)
	for i, err := range []error{joining, committing, reading, deleting, s.Leave(ctx, me, member("secret", "n/theirs"))} {
		if !errors.Is(err, meta.ErrDenied) {
			t.Errorf("call %d returned %v, want a refusal", i, err)
		}
	}
	_, beating := s.Heartbeat(ctx, me, groupapi.HeartbeatRequest{MemberRef: member("both", "n/mine")})
	if leaving := s.Leave(ctx, me, member("both", "n/mine")); !errors.Is(beating, meta.ErrInvalid) || !errors.Is(leaving, meta.ErrInvalid) {
		t.Errorf("calls that leave out a stream of the member returned %v and %v, want ErrInvalid", beating, leaving)
	}
	described, err := s.Describe(ctx, me, groupapi.GroupRef{Group: "n/g"})
	listed, _, listErr := s.List(ctx, me, groupapi.ListGroupsRequest{})
	if text := fmt.Sprint(described, listed); err != nil || listErr != nil || len(listed) != 1 || strings.Contains(text, "theirs") || strings.Contains(text, "secret") {
		t.Errorf("the caller sees %s, %v, %v, want only its own stream", text, err, listErr)
	}
	if listed, _, err := s.List(ctx, api.Caller{Principal: access.Bearer("other")}, groupapi.ListGroupsRequest{}); err != nil || len(listed) > 0 {
		t.Errorf("a caller without any of the streams lists %v, %v, want nothing", listed, err)
	}
}
