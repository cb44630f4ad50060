package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestAKafkaGroupCannotChangeTheQueueOfItsName(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("jobs", 1).Shard(0)
		w.Append(id, "a")
		queue := w.Any().SDK().Queue(id.Stream.String(), "g")
		jobs, err := queue.Receive(t.Context(), 1, 0)
		w.Must(err)
		w.Must(jobs[0].Reject(t.Context(), ""))
		w.Grow(id.Stream.String(), 2)
		m := w.groupClient("g", "")
		for partition := range int32(2) {
			m.wantCommit(m.commitRequest("jobs", partition, 0), kafka.CodeInvalidGroupID)
		}
		m.wantDelete(0)
		if d, err := queue.Describe(t.Context()); err != nil || d.GetDeadLetters() != 1 {
			t.Errorf("the queue is %v, %v, want it to keep its dead letter", d, err)
		}
	})
}

func TestANativeMemberContinuesFromTheTailAtWhichItBegan(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("events", 1).Shard(0)
		w.Append(id, "old")
		w.groupClient("g", "").commit("events", 0, 1000)
		for _, want := range []string{"", "new"} {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			var got string
			for r := range w.Any().SDK().Group(id.Stream.String(), "g").Records(ctx) {
				got += string(r.Value)
			}
			cancel()
			if got != want {
				t.Errorf("the member read %q, want %q", got, want)
			}
			w.Append(id, "new")
		}
	})
}

func TestMembersBeginAnAddedPartitionAtItsFirstRecord(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 2)
		m := w.groupClient("g", "")
		formGroup("t", m)
		m.commit("t", 0, 0)
		w.Fill(w.Grow("default/t", 3), 1)
		m.wantPosition("t", 1, -1)
		m.wantPosition("t", 2, 0)
	})
}

func TestAGroupThatNeverCommitsReadsAnAddedPartitionFromItsFirstRecordOnce(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		m := w.groupClient("g", "")
		formGroup("t", m)
		w.Fill(w.Grow("default/t", 2), 1)
		m.beginJoin(m.joinRequest(5, "t"))
		m.sync(m.endJoin().Members, func(int32) []byte { return groupAssignment("t", 1) })
		m.wantPosition("t", 0, -1)
		m.wantPosition("t", 1, 0)
		m.beatFor(2 * time.Minute)
		m.wantPosition("t", 1, -1)
	})
}

func (m *groupClient) beatFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(3 * time.Second) {
		m.wantCode("heartbeat", m.heartbeat(), kafka.CodeNone)
	}
}

func TestAMemberThatDoesNotFetchKeepsAStreamWithATTL(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		client := w.Any().SDK()
		_, err := client.CreateStream(t.Context(), "t", sdk.CreateOptions{TTL: 20 * time.Second})
		w.Must(err)
		m := w.groupClient("g", "")
		formGroup("t", m)
		m.beatFor(time.Minute)
		_, err = client.GetStream(t.Context(), "t")
		w.Must(err)
		m.leave()
		w.Eventually("the stream has expired", func() bool {
			_, err := client.GetStream(t.Context(), "t")
			return err != nil
		})
	})
}

func TestLargeSubscriptionsStopOnlyTheirOwnNamespace(t *testing.T) {
	bubble(t, settings{tokens: true, api: func(o *node.APIOptions) { o.GroupMemory = 4 << 20 }}, func(t *testing.T, w *world) {
		w.Create("large/t", 1)
		w.Create("small/t", 1)
		join := func(namespace string, group, bytes int) bool {
			m := w.groupClient(fmt.Sprint("g", group), w.token("consume:"+namespace))
			r := m.joinRequest(3, "t")
			r.SessionTimeoutMillis = 600_000
			r.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{Topics: []string{"t"}, UserData: make([]byte, bytes)}).AppendTo(nil)
			return do[*kmsg.JoinGroupResponse](m.client, r).ErrorCode == kafka.CodeNone
		}
		got := []bool{join("large", 1, 900e3), join("large", 2, 900e3), join("large", 3, 900e3), join("large", 4, 900e3), join("small", 5, 900e3)}
		if want := []bool{true, true, true, false, true}; !slices.Equal(got, want) {
			t.Errorf("the joins succeed: %v, want %v", got, want)
		}
	})
}
