package edge_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/servicetest"
)

// Rows: G3, G4
func TestConsumerCallsWorkThroughEveryBrokerAndRefuseBadInput(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 3), 5)
		ctx := t.Context()
		for i, broker := range []string{"a", "b", "c"} {
			client, name := varvev1connect.NewConsumerServiceClient(c.http(), "http://"+broker+":1"), fmt.Sprint("n/g", i)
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
			refused(t, commit(id, at(0, generation, 5), at(1, generation+1, 5)), varvev1.Reason_REASON_NOT_ASSIGNED)
			refused(t, commit("other", at(0, generation, 5)), varvev1.Reason_REASON_UNKNOWN_MEMBER)
			refused(t, commit("", at(0, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			refused(t, commit(id, at(0, generation, 5), at(0, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			refused(t, commit(id, at(3, generation, 5)), varvev1.Reason_REASON_INVALID_ARGUMENT)
			refused(t, commit(id, at(0, generation, 6)), varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE)
			refused(t, commit(id), varvev1.Reason_REASON_INVALID_ARGUMENT)
			_, err = client.Heartbeat(ctx, &varvev1.HeartbeatRequest{Group: "n/unknown", Streams: []string{"n/jobs"}, Member: id})
			refused(t, err, varvev1.Reason_REASON_UNKNOWN_MEMBER)
			_, err = client.DescribeGroup(ctx, &varvev1.DescribeGroupRequest{Group: "n/unknown"})
			refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
			_, err = client.DeleteGroup(ctx, &varvev1.DeleteGroupRequest{Group: "n/unknown", Streams: []string{"n/jobs"}})
			refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
			_, err = client.ListGroups(ctx, &varvev1.ListGroupsRequest{Partition: proto.Uint32(16)})
			refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)

			progress, err := client.GetProgress(ctx, &varvev1.GetProgressRequest{Group: name, Stream: "n/jobs"})
			if err != nil || len(progress.GetShards()) != 3 {
				t.Fatalf("progress = %v, %v, want three shards", progress, err)
			}
			for n, s := range progress.GetShards() {
				if s.GetOffset() != uint64(n+1) || s.GetLag() != uint64(4-n) || s.GetMetadata() != "note" || s.GetLeaderEpoch() != 7 {
					t.Errorf("through broker %s, shard %d has %v, want only the first commit", broker, n, s)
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
			registry := prometheus.NewPedanticRegistry()
			registry.MustRegister(c.edges[n].api.GroupMetrics()...)
			families, err := registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range families {
				for _, m := range f.GetMetric() {
					sums[f.GetName()] += m.GetGauge().GetValue() + m.GetCounter().GetValue()
				}
			}
		}
		if sums["varve_group_lag_records"] != 27 || sums["varve_group_members"] != 3 || sums["varve_group_commits_refused_total"] != 6 {
			t.Errorf("the metrics add up to %v, want a lag of 27, 3 members and 6 refused commits", sums)
		}
	})
}

func TestJoinNeedsItsFeatures(t *testing.T) {
	bubble(t, settings{node: servicetest.Options{NoFeatures: true}}, func(t *testing.T, w *world) {
		w.make("n/jobs", 1)
		call := func(name, body string) (int, string) {
			return w.post(w.http1, "/varve.v1.ConsumerService/"+name, "application/json", strings.NewReader(body))
		}
		if code, body := call("JoinGroup", `{"group": "n/g", "streams": ["n/jobs"]}`); code != http.StatusBadRequest || !strings.Contains(body, "varve feature finalize") {
			t.Errorf("JoinGroup = %d %s, want the advice to finalize", code, body)
		}
		if code, body := call("ListGroups", `{}`); code != http.StatusOK {
			t.Errorf("ListGroups = %d %s, want an empty list", code, body)
		}
		if _, err := w.Catalog.Stream(t.Context(), meta.InternalStream("groups")); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("looking up the groups' log returned %v, want that it does not exist", err)
		}
	})
}

// streamsInToken allows consuming the streams whose names appear in the caller's token.
type streamsInToken struct{}

func (streamsInToken) Authorize(_ context.Context, p access.Principal, a access.Action) error {
	if a.Verb == access.Describe && a.Stream == "" || a.Verb == access.Consume && slices.Contains(strings.Fields(p.Token()), a.Stream) {
		return nil
	}
	return meta.ErrDenied
}

func TestGroupsShowAndChangeOnlyTheCallersStreams(t *testing.T) {
	n := servicetest.Start(t, servicetest.Options{})
	n.Create("n/mine")
	n.Create("n/theirs")
	s := api.New(api.Options{Broker: n.Broker, Catalog: n.Catalog, Authorizer: streamsInToken{}}).Consumers
	ctx, me, both := n.Context(), access.Bearer("mine"), access.Bearer("mine theirs")
	member := func(id string, streams ...string) api.MemberRef {
		return api.MemberRef{GroupRef: api.GroupRef{Group: "n/g", Streams: streams}, Member: id}
	}
	for _, ref := range []api.MemberRef{member("both", "n/mine", "n/theirs"), member("secret", "n/theirs")} {
		if _, err := s.Join(ctx, both, api.JoinRequest{MemberRef: ref}); err != nil {
			t.Fatal(err)
		}
	}
	_, joining := s.Join(ctx, me, api.JoinRequest{MemberRef: member("me", "n/mine", "n/theirs")})
	_, committing := s.Commit(ctx, me, api.MemberCommitRequest{Group: "n/g", Member: "both", Stream: api.StreamRef{Name: "n/theirs"}})
	_, reading := s.Progress(ctx, me, api.ProgressRequest{Group: "n/g", Stream: api.StreamRef{Name: "n/theirs"}})
	_, deleting := s.Delete(ctx, me, member("", "n/theirs").GroupRef)
	for i, err := range []error{joining, committing, reading, deleting, s.Leave(ctx, me, member("secret", "n/theirs"))} {
		if !errors.Is(err, meta.ErrDenied) {
			t.Errorf("call %d returned %v, want a refusal", i, err)
		}
	}
	_, beating := s.Heartbeat(ctx, me, api.HeartbeatRequest{MemberRef: member("both", "n/mine")})
	if leaving := s.Leave(ctx, me, member("both", "n/mine")); !errors.Is(beating, meta.ErrInvalid) || !errors.Is(leaving, meta.ErrInvalid) {
		t.Errorf("calls that leave out a stream of the member returned %v and %v, want ErrInvalid", beating, leaving)
	}
	described, err := s.Describe(ctx, me, api.GroupRef{Group: "n/g"})
	listed, _, listErr := s.List(ctx, me, api.ListGroupsRequest{})
	if text := fmt.Sprint(described, listed); err != nil || listErr != nil || len(listed) != 1 || strings.Contains(text, "theirs") || strings.Contains(text, "secret") {
		t.Errorf("the caller sees %s, %v, %v, want only its own stream", text, err, listErr)
	}
	if listed, _, err := s.List(ctx, access.Bearer("other"), api.ListGroupsRequest{}); err != nil || len(listed) > 0 {
		t.Errorf("a caller without any of the streams lists %v, %v, want nothing", listed, err)
	}
}
