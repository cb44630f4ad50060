package kafka_test

import (
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestChangesOfAGroupFromOutsideAreAudited(t *testing.T) {
	var log sharedLog
	bubble(t, settings{tokens: true, logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, w *world) {
		want := func(call, text string, lines int) {
			t.Helper()
			if got := log.count("call=kafka."+call, "object=default/billing outcome="+text); got != lines {
				t.Errorf("%d audit lines of %s have the outcome %q, want %d", got, call, text, lines)
			}
		}
		w.createTopic("orders", 1)
		token := w.token("read:default", "group:default/billing")
		tool, member := w.groupClient("billing", token), w.groupClient("billing", token)
		for offset := range int64(30) {
			tool.commit("orders", 0, 100+offset)
		}
		want("OffsetCommit", "ok", 10)
		tool.commit("orders", 0, 7)
		want("OffsetCommit", "ok positions=[orders:0:7]", 1)

		formGroup("orders", member)
		member.commit("orders", 0, 8)
		want("OffsetCommit", "", 11)
		tool.wantCommit(tool.commitRequest("orders", 0, 9), kafka.CodeUnknownMemberID)
		want("OffsetCommit", "failed", 1)
		tool.wantDelete(kafka.CodeNonEmptyGroup)
		want("DeleteGroups", "failed", 1)
		member.leave()
		want("LeaveGroup", "", 0)

		member = w.groupClient("billing", token)
		formGroup("orders", member)
		do[kmsg.Response](tool.client, &kmsg.LeaveGroupRequest{Version: 5, Group: "billing", Members: []kmsg.LeaveGroupRequestMember{
			{MemberID: member.id, Reason: new("member was removed by an admin")},
		}})
		want("LeaveGroup", "ok members=1", 1)
		do[kmsg.Response](tool.client, &kmsg.OffsetDeleteRequest{Group: "billing", Topics: []kmsg.OffsetDeleteRequestTopic{
			{Topic: "orders", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)},
		}})
		want("OffsetDelete", "ok positions=[orders:0:none]", 1)
	})
}
