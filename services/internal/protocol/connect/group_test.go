package connect_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func at(shard uint32, offset uint64) *varvev1.PositionCommit {
	return &varvev1.PositionCommit{Shard: shard, Position: &varvev1.PositionCommit_Offset{Offset: offset}}
}

// What is refused says why, and with which figures; nothing of a request that is
// malformed is carried out.
func TestCommitsAreRefusedWithFigures(t *testing.T) {
	w := start(t, settings{})
	w.make("logs/two", 2)
	for shard := range uint32(2) {
		if _, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "logs/two", Shard: &shard, Records: []*varvev1.Record{{Value: []byte("a")}}}); err != nil {
			t.Fatal(err)
		}
	}
	try := func(commits ...*varvev1.PositionCommit) error {
		_, err := w.groups.CommitPositions(w.Context(), &varvev1.CommitPositionsRequest{Stream: "logs/two", Group: "g", Commits: commits})
		return err
	}
	invalid := varvev1.Reason_REASON_INVALID_ARGUMENT
	refused(t, try(), invalid)
	refused(t, try(at(0, 0), at(1, 0), at(0, 1)), invalid)
	refused(t, try(at(0, 1), at(2, 1)), invalid)
	refused(t, try(at(0, 1), &varvev1.PositionCommit{Shard: 1}), invalid)
	refused(t, try(at(0, 1), &varvev1.PositionCommit{Shard: 1, Position: &varvev1.PositionCommit_Forget{}}), invalid)
	refused(t, try(at(0, 1<<63)), invalid)
	if d := refused(t, try(at(0, 2)), varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE); d.GetOffsetOutOfRange().GetEnd() != 1 {
		t.Errorf("%v", d)
	}
	expecting := at(0, 1)
	expecting.Expected = proto.Uint64(7)
	if d := refused(t, try(expecting), varvev1.Reason_REASON_CONDITION_FAILED); d.GetConditionFailed().GetExpected() != 7 {
		t.Errorf("%v", d)
	}
	earlier := at(0, 1)
	earlier.Lineage = proto.Uint64(5)
	if d := refused(t, try(earlier), varvev1.Reason_REASON_REWOUND); d.GetRewound().GetAsked() != 5 || d.GetRewound().GetLineage() == 0 {
		t.Errorf("%v", d)
	}
	list := func() []*varvev1.GroupPosition {
		out, err := w.groups.ListPositions(w.Context(), &varvev1.ListPositionsRequest{Stream: "logs/two"})
		if err != nil {
			t.Fatal(err)
		}
		return out.GetPositions()
	}
	if got := list(); len(got) > 0 {
		t.Errorf("%v", got)
	}
	// The first of the two is carried out: the whole is not "not applied".
	if d := detailOf(t, try(at(0, 1), at(1, 9))); d.GetApplied() != varvev1.Applied_APPLIED_UNKNOWN || d.GetReason() != varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE {
		t.Errorf("%v", d)
	}
	if got := list(); len(got) != 1 || got[0].GetOffset() != 1 || got[0].GetTail() != 1 || got[0].GetCommitTime() == nil {
		t.Errorf("%v", got)
	}
}

// Whichever broker is asked, each shard's leader commits; and a consumer that was
// overtaken hears of it.
func TestCommitsGoOnToTheLeaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("logs/other", 1) // and the namespace
		client := c.SDK(sdk.Options{})
		if _, err := client.CreateStream(t.Context(), "logs/many", sdk.CreateOptions{Shards: 3}); err != nil {
			t.Fatal(err)
		}
		var next [3]sdk.Position
		for shard := range uint32(3) {
			a, err := client.Append(t.Context(), "logs/many", []sdk.Record{{Value: []byte("a")}, {Value: []byte("b")}}, sdk.AppendOptions{Shard: &shard})
			if err != nil {
				t.Fatal(err)
			}
			next[shard] = a.Position
			next[shard].Offset = a.Next
		}
		for i, n := range c.Nodes {
			one := n.SDK()
			for shard := range next {
				group := fmt.Sprint("g", i)
				p, err := one.CommitPosition(t.Context(), "logs/many", group, next[shard])
				if err != nil || p.Next.Offset != 2 || p.Behind() != 0 || time.Since(p.Committed) > time.Minute {
					t.Errorf("%+v, %v", p, err)
				}
				all, err := one.Positions(t.Context(), sdk.Shard{Stream: "logs/many", Number: uint32(shard)}, "")
				if err != nil || len(all) != i+1 {
					t.Errorf("%+v, %v", all, err)
				}
			}
			expected := uint64(0)
			_, err := one.CommitPosition(t.Context(), "logs/many", "g0", sdk.Position{Offset: 1}, sdk.CommitOptions{Expected: &expected})
			if !errors.Is(err, sdk.ErrConditionFailed) || sdk.AppliedOf(err) != sdk.AppliedNo {
				t.Errorf("%v", err)
			}
		}
		s := sdk.Shard{Stream: "logs/many", Number: 1}
		if err := client.ForgetPosition(t.Context(), s, "g1"); err != nil {
			t.Fatal(err)
		}
		if all, err := client.Positions(t.Context(), s, "g1"); err != nil || len(all) > 0 {
			t.Errorf("%+v, %v", all, err)
		}
		if _, err := client.DeleteStream(t.Context(), "logs/many", 0); err != nil {
			t.Fatal(err)
		}
		if _, err := client.CommitPosition(t.Context(), "logs/many", "g0", next[0]); !errors.Is(err, sdk.ErrStreamDeleted) {
			t.Errorf("%v", err)
		}
	})
}
