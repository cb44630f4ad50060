package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func fetchByID(id [16]byte, offsets ...int64) *kmsg.FetchRequest {
	r := fetchOf("", offsets...)
	r.Version, r.Topics[0].TopicID = 18, id
	return r
}

func produceByID(id [16]byte, values string) *kmsg.ProduceRequest {
	r := produceTo("", producePlain(values))
	r.Version, r.Topics[0].TopicID = 13, id
	return r
}

func (m *groupClient) positionsByID(topics ...kmsg.OffsetFetchRequestGroupTopic) []kmsg.OffsetFetchResponseGroupTopic {
	r := &kmsg.OffsetFetchRequest{Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{{Group: m.group, MemberEpoch: -1, Topics: topics}}}
	return do[*kmsg.OffsetFetchResponse](m.client, r).Groups[0].Topics
}

// wantByID produces "x", fetches, commits offset 1 and reads the position, and checks the four codes.
func (m *groupClient) wantByID(id [16]byte, want ...int16) {
	m.t.Helper()
	commit := m.commitRequest("", 0, 1)
	commit.Version, commit.Topics[0].TopicID = 10, id
	p := do[*kmsg.ProduceResponse](m.client, produceByID(id, "x")).Topics[0]
	f := do[*kmsg.FetchResponse](m.client, fetchByID(id, 0)).Topics[0]
	c := do[*kmsg.OffsetCommitResponse](m.client, commit).Topics[0]
	o := m.positionsByID(kmsg.OffsetFetchRequestGroupTopic{TopicID: id, Partitions: []int32{0}})[0]
	got := []int16{p.Partitions[0].ErrorCode, f.Partitions[0].ErrorCode, c.Partitions[0].ErrorCode, o.Partitions[0].ErrorCode}
	if fmt.Sprint(got) != fmt.Sprint(want) || p.TopicID != id || f.TopicID != id || c.TopicID != id || o.TopicID != id {
		m.t.Errorf("codes = %v for the ids %x, want %v for %x", got, [][16]byte{p.TopicID, f.TopicID, c.TopicID, o.TopicID}, want, id)
	}
	if text := adminText(p.Partitions[0].ErrorMessage); strings.Contains(text, "secret") {
		m.t.Errorf("message %q shows the name of a hidden topic", text)
	}
}

const unknownID = kafka.CodeUnknownTopicID

func TestATopicIDNeverReachesASuccessor(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		m := w.groupClient("g", "")
		old := adminCreate(m.client, adminTopic("t", 1)).TopicID
		m.wantByID(old, 0, 0, 0, 0)
		wantFetched(t, m.fetch(fetchByID(old, 0, 0)), "0:x", "code 3")
		if all := m.positionsByID(); len(all) != 1 || all[0].TopicID != old || all[0].Partitions[0].Offset != 1 {
			t.Errorf("all positions = %+v, want offset 1 in topic %x", all, old)
		}
		w.Delete(w.Shard("default/t", 0))
		m.wantByID(old, unknownID, unknownID, unknownID, unknownID)
		current := adminCreate(m.client, adminTopic("t", 1)).TopicID
		m.produceOne(producePlain("a b"), producedAt(0))
		m.commit("t", 0, 2)
		wantFetched(t, m.fetch(fetchOf("t", 0)), "0:a 1:b")
		noIncarnation := current
		clear(noIncarnation[8:])
		for _, id := range [][16]byte{old, noIncarnation, {}, {1, 15: 1}} {
			m.wantByID(id, unknownID, unknownID, unknownID, unknownID)
		}
		m.wantPosition("t", 0, 2)
		both := fetchByID(old, 0)
		both.Topics = append(both.Topics, fetchByID(current, 0).Topics...)
		wantFetched(t, m.fetch(both), "code 100", "0:a 1:b")
	})
}

func TestATopicIDGrantsNothing(t *testing.T) {
	bubble(t, settings{tokens: true}, func(_ *testing.T, w *world) {
		const denied = kafka.CodeTopicAuthorizationFailed
		root := w.groupClient("root", w.RootToken)
		m := w.groupClient("g", w.token("read:default/read", "append:default/append", "consume:default/own"))
		for name, want := range map[string][]int16{
			"secret": {unknownID, unknownID, unknownID, unknownID}, "read": {denied, 0, denied, denied}, "append": {0, denied, denied, denied},
		} {
			id := adminCreate(root.client, adminTopic(name, 1)).TopicID
			m.wantByID(id, want...)
			root.wantByID(id, 0, 0, 0, 0)
			m.wantByID(id, want...)
		}
		w.Create("other/read", 1)
		other := w.groupClient("g", w.token("read,append,consume:other/*"))
		other.wantByID(adminMetadata(root.client, "read").TopicID, unknownID, unknownID, unknownID, unknownID)
	})
}

func TestAFetchSessionFollowsTopicIDs(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Any())
		old := adminCreate(c, adminTopic("t", 1)).TopicID
		first := fetchByID(old, 0)
		first.SessionEpoch = 0
		session, epoch := do[*kmsg.FetchResponse](c, first).SessionID, int32(0)
		next := func(r *kmsg.FetchRequest) *kmsg.FetchRequest {
			epoch++
			r.SessionID, r.SessionEpoch = session, epoch
			return fetchWaiting(r)
		}
		c.produceOne(producePlain("a"), producedAt(0))
		wantFetched(t, c.fetch(next(fetchByID(old))), "0:a")
		w.Delete(w.Shard("default/t", 0))
		current := adminCreate(c, adminTopic("t", 1)).TopicID
		c.produceOne(producePlain("b"), producedAt(0))
		wantFetched(t, c.fetch(next(fetchByID(old))), "code 100")
		replace := fetchByID(current, 0)
		replace.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: old, Partitions: []int32{0}}}
		wantFetched(t, c.fetch(next(replace)), "0:b")
		if got := do[*kmsg.FetchResponse](c, next(fetchOf("t", 0))).ErrorCode; got != kafka.CodeFetchSessionTopicIDError {
			t.Errorf("a name in a session of ids: code %d, want FETCH_SESSION_TOPIC_ID_ERROR", got)
		}
	})
}

func TestALeaderKnowsItsTopicIDsWithoutTheCatalog(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Any())
		id := adminCreate(c, adminTopic("t", 1)).TopicID
		c.produceOne(producePlain("a"), producedAt(0))
		defer w.CatalogOutage()()
		time.Sleep(time.Second)
		c.send(produceByID(id, "b"))
		c.wantProduced(producedAt(1))
		wantFetched(t, c.fetch(fetchByID(id, 1)), "1:b")
	})
}
