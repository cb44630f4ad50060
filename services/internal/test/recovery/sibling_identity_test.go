package recovery_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// siblingCall sends a request that contains a kept value, and returns the answer as text.
type siblingCall func(c *nodetest.Cluster, kept string) string

func siblingRPC(procedure, request string) siblingCall {
	return func(c *nodetest.Cluster, kept string) string {
		_, answer := c.Any().CallJSON(procedure, strings.ReplaceAll(request, "@", kept))
		return strings.ReplaceAll(answer, " ", "")
	}
}

func siblingGET(query, header string) siblingCall {
	return func(c *nodetest.Cluster, kept string) string {
		h := http.Header{}
		if header != "" {
			h.Set(header, kept)
		}
		r, _, err := c.Any().Client.Do(c.Context(), http.MethodGet, "/v1/stream/t/s"+strings.ReplaceAll(query, "@", kept), h, nil)
		c.Must(err)
		return fmt.Sprintf("status=%d offset=%s tag=%s", r.StatusCode, r.Header.Get("Stream-Next-Offset"), r.Header.Get("ETag"))
	}
}

// Two clusters are restored from one bucket and do the same work. Neither accepts what a client has from the other.
func TestSiblingRestoresShareNoIdentity(t *testing.T) {
	read, put := siblingRPC("StreamService/Read", `{"stream":"t/s"}`), siblingRPC("TableService/PutKey", `{"table":"t/table","key":"aw==","value":"aw=="}`)
	field := func(name string) string { return `"` + name + `":"([^"]+)"` }
	cases := []struct {
		name    string
		get     siblingCall
		pattern string
		use     siblingCall
		refusal string
	}{
		{"position", read, field("lineage"), siblingRPC("StreamService/Read", `{"stream":"t/s","offset":2,"lineage":"@"}`), "REWOUND"},
		{"position beyond the tail", read, field("lineage"), siblingRPC("StreamService/Read", `{"stream":"t/s","offset":9,"lineage":"@"}`), "REWOUND"},
		{"commit", read, field("lineage"), siblingRPC("GroupService/CommitPositions", `{"stream":"t/s","group":"g","commits":[{"offset":2,"lineage":"@"}]}`), "REWOUND"},
		{"cursor", siblingRPC("WholeStreamService/Fetch", `{"stream":"t/s"}`), field("cursor"),
			siblingRPC("WholeStreamService/Fetch", `{"stream":"t/s","cursor":"@"}`), "REWOUND"},
		{"HTTP offset", siblingGET("", ""), `offset=(\S+)`, siblingGET("?offset=@", ""), "status=410"},
		{"ETag", siblingGET("", ""), `tag=(\S+)`, siblingGET("", "If-None-Match"), "status=200"},
		{"version", put, field("version"), siblingRPC("TableService/DeleteKey", `{"table":"t/table","key":"aw==","ifVersion":"@"}`), "REASON_"},
		{"watch", put, field("version"), siblingRPC("TableService/WatchKeys", `{"table":"t/table","key":"aw==","afterVersion":"@"}`), "RESET"},
		{"receipt", siblingRPC("QueueService/Receive", `{"stream":"t/s","group":"q","wait":"5s"}`), field("receipt"),
			siblingRPC("QueueService/Ack", `{"stream":"t/s","group":"q","receipts":["@"]}`), "REASON_"},
		{"producer", siblingRPC("WholeStreamService/Produce", `{"stream":"t/s"}`), field("producer"),
			siblingRPC("WholeStreamService/Produce", `{"stream":"t/s","producer":"@","records":[{}]}`), "REWOUND"},
	}
	nodetest.Run(t, nodetest.Options{Flags: []string{"--kafka-namespace=t"}}, func(t *testing.T, source *nodetest.Cluster) {
		id := source.Create("t/s", 1)[0]
		source.Append(id, "shared")
		_, err := source.Any().SDK().CreateTable(t.Context(), "t/table")
		source.Must(err)
		source.Snapshot()
		source.Kill()
		var siblings [2]*nodetest.Cluster
		var epochs [2]meta.LeaderEpoch
		for epochs[1].Lineage() <= epochs[0].Lineage()+1 { // Leader epochs have only 10 random bits.
			for i := range siblings {
				siblings[i], _ = source.Restored(nil, restore.Options{SourceBucket: source.Bucket})
				epochs[i] = meta.LeaderEpochOf(meta.Lineage(siblings[i].Append(id, fmt.Sprint(i)).GetLineage()), 0)
			}
		}

		for _, test := range cases {
			var kept [2]string
			for i, c := range siblings {
				answer := test.get(c, "")
				match := regexp.MustCompile(test.pattern).FindStringSubmatch(answer)
				if match == nil {
					t.Fatalf("%s: answer = %s, want %s", test.name, answer, test.pattern)
				}
				kept[i] = match[1]
			}
			for i, c := range siblings {
				if answer := test.use(c, kept[1-i]); !strings.Contains(answer, test.refusal) {
					t.Errorf("%s of the other cluster: answer of cluster %d = %s, want %s", test.name, i, answer, test.refusal)
				}
				if answer := test.use(c, kept[i]); strings.Contains(answer, test.refusal) {
					t.Errorf("its own %s: answer of cluster %d = %s, want no %s", test.name, i, answer, test.refusal)
				}
			}
		}

		const inconsistentClusterID, fencedLeaderEpoch = 104, 74
		for i, want := range []int16{inconsistentClusterID, fencedLeaderEpoch} {
			conn, other := siblings[i].Any().DialKafka(), int32(epochs[1-i])
			r, err := conn.Do(&kmsg.FetchRequest{Version: 11, ReplicaID: -1, SessionEpoch: -1, MaxWaitMillis: 1000, Topics: []kmsg.FetchRequestTopic{
				{Topic: "s", Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: other, FetchOffset: 2}}},
			}})
			source.Must(err)
			if got := r.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; got != want {
				t.Errorf("cluster %d: code of a fetch in the other's leader epoch = %d, want %d", i, got, want)
			}
			r, err = conn.Do(&kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
				{Topic: "s", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: int32(epochs[1]), LeaderEpoch: other}}},
			}})
			source.Must(err)
			if got := r.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.EndOffset != 0 {
				t.Errorf("cluster %d: end of the other's leader epoch = %+v, want offset 0", i, got)
			}
		}
	})
}
