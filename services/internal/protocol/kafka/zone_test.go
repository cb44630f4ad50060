package kafka_test

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// inZones runs a test with a topic "t" that has the record "first" and is led by broker a. The client is in zone b.
func inZones(t *testing.T, test func(w *world, id meta.ShardID, leader, follower *nodetest.Node)) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Zones: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := worldOf(t, settings{}, c)
		id := w.LedBy(w.Nodes[0], "default/t")
		w.Settle()
		test(w, id, w.Nodes[0], w.Nodes[1])
	})
}

// followerFaults are the reasons for which a follower must not serve reads.
func followerFaults() map[string]func(w *world, leader, follower *nodetest.Node) (heal func()) {
	return map[string]func(*world, *nodetest.Node, *nodetest.Node) func(){
		"isolated":            func(_ *world, _, follower *nodetest.Node) func() { return follower.Isolate() },
		"deaf to the leader":  func(w *world, leader, follower *nodetest.Node) func() { return w.Cut(leader, follower) },
		"without the catalog": func(_ *world, _, follower *nodetest.Node) func() { return follower.CutCatalog() },
		"killed": func(_ *world, _, follower *nodetest.Node) func() {
			follower.Kill()
			return follower.Start
		},
	}
}

func TestAReaderStaysInItsZoneWhileTheFollowerWorks(t *testing.T) {
	for name, fault := range followerFaults() {
		t.Run(name, func(t *testing.T) {
			inZones(t, func(w *world, id meta.ShardID, leader, follower *nodetest.Node) {
				next, stop := iter.Pull2(w.SDK(sdk.Options{Zone: "b"}).Read(w.t.Context(), "t", sdk.FromOffset(1), sdk.Follow()))
				defer stop()
				count := 0
				farBytes := func(records int) uint64 {
					before := leader.Broker.Traffic().SentFar
					for range records {
						count++
						w.Append(id, fmt.Sprint(count))
						if r, err, _ := next(); err != nil || string(r.Value) != fmt.Sprint(count) {
							w.t.Fatalf("read %q, %v, want %d", r.Value, err, count)
						}
						time.Sleep(time.Second)
					}
					return leader.Broker.Traffic().SentFar - before
				}
				if n := farBytes(12); n != 0 {
					w.t.Errorf("the leader sent %d bytes although the follower works, want 0", n)
				}
				heal := fault(w, leader, follower)
				if farBytes(12) == 0 && w.Leader(id) == leader { // A replica that cannot reach its leader may depose it.
					w.t.Error("the leader sent nothing during the follower's fault")
				}
				heal()
				farBytes(45)
				if n := farBytes(3); n != 0 {
					w.t.Errorf("the leader sent %d bytes after the follower has recovered, want 0", n)
				}
			})
		})
	}
}

func TestAReadInAZoneSeesEveryEarlierAppendAndTrim(t *testing.T) {
	inZones(t, func(w *world, id meta.ShardID, leader, _ *nodetest.Node) {
		client := w.SDK(sdk.Options{Zone: "b"})
		for i := range 10 {
			w.Archive(id, "old")
			w.trimShard(id, meta.Offset(3*i+1))
			w.Append(id, "a")
			w.Append(id, "b") // The commit mark of a quick second append is sent late.
			got := ""
			for r, err := range client.Read(w.t.Context(), "t", sdk.FromStart()) {
				w.Must(err)
				got += string(r.Value)
			}
			if far := leader.Broker.Traffic().SentFar; got != "oldab" || far != 0 {
				w.t.Fatalf("read %q, with %d bytes from another zone, want oldab and none", got, far)
			}
		}
	})
}

func TestAFetchWithARackIsSentToTheFollowerAndBack(t *testing.T) {
	inZones(t, func(w *world, id meta.ShardID, leader, follower *nodetest.Node) {
		inRack := func(rack string, offset int64) *kmsg.FetchRequest {
			r := fetchWaiting(fetchOf("t", offset))
			r.Rack = rack
			return r
		}
		t, far, near := w.t, w.dial(leader), w.dial(follower)
		notLeader := fmt.Sprint("code ", kafka.CodeNotLeaderOrFollower)
		wantFetched(t, far.fetch(inRack("elsewhere", 0)), "0:first")
		wantFetched(t, near.fetch(inRack("", 0)), notLeader)
		got := far.fetch(inRack("b", 0))
		wantFetched(t, got, "")
		for _, b := range do[*kmsg.MetadataResponse](far, metadataOf("t")).Brokers {
			if (b.NodeID == got[0].PreferredReadReplica) != (*b.Rack == "b") {
				t.Fatalf("the preferred replica is %d, want the one in rack b; %d is in %s", got[0].PreferredReadReplica, b.NodeID, *b.Rack)
			}
		}
		wantFetched(t, near.fetch(inRack("b", 0)), "0:first")
		wantFetched(t, near.fetch(inRack("b", 1)), "")
		near.send(inRack("b", 1))
		w.Append(id, "second")
		wantFetched(t, near.fetched(), "1:second")
		wantFetched(t, near.fetch(inRack("b", 9)), fmt.Sprint("code ", kafka.CodeOffsetOutOfRange))
		wantFetched(t, far.fetch(inRack("b", 1)), "1:second") // A client that comes back is served.

		defer follower.Isolate()()
		w.Append(id, "third")
		leaderID := adminMetadata(far, "t").Partitions[0].Leader
		w.Eventually("the lagging follower names the leader", func() bool {
			p := near.fetch(inRack("b", 3))[0]
			if p.ErrorCode == kafka.CodeOffsetOutOfRange {
				t.Fatal("a lagging follower makes the client reset its offset")
			}
			return p.ErrorCode == 0 && p.PreferredReadReplica == leaderID
		})
	})
}

func TestAStreamWithAckArchiveAcknowledgesNothingThatTheBucketLacks(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		n := w.Any()
		w.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/t", Settings: &varvev1.StreamSettings{AckArchive: new(true)}})
		w.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/kv", Settings: &varvev1.StreamSettings{AckArchive: new(true), Compact: new(true)}})
		table, err := n.SDK().Table(t.Context(), "kv")
		w.Must(err)
		connect := func(ack varvev1.Ack) func(context.Context) bool {
			return func(ctx context.Context) bool {
				_, err := n.Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: "t", Ack: ack, Records: []*varvev1.Record{{}}})
				return err == nil
			}
		}
		for name, write := range map[string]func(context.Context) bool{
			"Connect": connect(varvev1.Ack_ACK_QUORUM), "Connect with ack leader": connect(varvev1.Ack_ACK_LEADER),
			"Kafka": func(context.Context) bool {
				return n.Produce("t", 0, nodetest.Encode(t, batch.None, batch.Record{})) == 0
			},
			"HTTP": func(ctx context.Context) bool {
				response, _, err := n.Client.Do(ctx, "POST", "/v1/stream/default/t", http.Header{"Content-Type": {"text/plain"}}, []byte("x"))
				return err == nil && response.StatusCode < 300
			},
			"table": func(ctx context.Context) bool {
				_, err := table.Put(ctx, "k", []byte("v"))
				return err == nil
			},
		} {
			if !write(t.Context()) {
				t.Fatalf("%s: the write failed", name)
			}
			end, done := w.BucketOutage(), make(chan bool, 1)
			go func() { done <- write(t.Context()) }()
			time.Sleep(time.Second / 2)
			early := len(done) > 0
			if end(); !<-done || early {
				t.Errorf("%s: answered during an outage of the bucket: %t; want a success after it", name, early)
			}
		}
	})
}
