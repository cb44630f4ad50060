package connect_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// lifetimeFields exclude each other, or the settings and appends of an ordinary stream, so they have their own test.
var lifetimeFields = []protoreflect.Name{"unlimited_age", "unlimited_bytes", "content_type", "ttl", "expire_time", "closed", "writer_sequence"}

func TestLifetimeFieldsAreFilled(t *testing.T) {
	for _, server := range []string{"b", "a"} {
		t.Run("asking "+server, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkLifetimeFields(t, server) })
		})
	}
}

func checkLifetimeFields(t *testing.T, server string) {
	c := nodetest.Start(t, nodetest.Options{Brokers: 3})
	const name = "logs/app"
	ctx, client := t.Context(), c.Node(meta.BrokerID(server)).Client
	streams, catalogs := client.Streams, client.Catalog
	if _, err := catalogs.CreateNamespace(ctx, &varvev1.CreateNamespaceRequest{Namespace: "logs"}); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(time.Hour).Truncate(time.Second)
	dated, err := catalogs.CreateStream(ctx, &varvev1.CreateStreamRequest{Stream: "logs/dated", ExpireTime: timestamppb.New(deadline)})
	if err != nil || !dated.GetStream().GetExpireTime().AsTime().Equal(deadline) {
		t.Fatalf("CreateStream = %v (error %v), want a stream that expires at %v", dated, err, deadline)
	}
	created, err := catalogs.CreateStream(ctx, &varvev1.CreateStreamRequest{
		Stream: name, ContentType: "text/plain", Ttl: durationpb.New(time.Hour),
		Settings: &varvev1.StreamSettings{UnlimitedAge: proto.Bool(true), UnlimitedBytes: proto.Bool(true)},
	})
	st := created.GetStream()
	if err != nil || st.GetContentType() != "text/plain" || st.GetTtl().AsDuration() != time.Hour || !st.GetSettings().GetUnlimitedAge() || !st.GetSettings().GetUnlimitedBytes() {
		t.Fatalf("CreateStream = %v (error %v), want the type, the TTL and both unlimited retentions", st, err)
	}
	id := meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "app"}, Incarnation: meta.Incarnation(st.GetIncarnation())}
	c.Append(id, "first")
	c.Lead(c.Nodes[1], id)

	for sequence, last := range []bool{false, true} {
		got, err := streams.Append(ctx, &varvev1.AppendRequest{
			Stream: name, Records: []*varvev1.Record{{Value: []byte("v")}}, Close: last, Writer: &varvev1.Writer{Id: []byte("w"), Sequence: uint64(sequence)},
		})
		if err != nil || got.GetClosed() != last || got.GetWriterSequence() != uint64(sequence) {
			t.Fatalf("Append = %v (error %v), want closed %t and writer sequence %d", got, err, last, sequence)
		}
	}
	if tail, err := streams.CheckTail(ctx, &varvev1.CheckTailRequest{Stream: name}); err != nil || !tail.GetClosed() {
		t.Errorf("CheckTail = %v (error %v), want a closed shard", tail, err)
	}
	c.Settle() // A follower learns of the commit after the writer.
	if page, err := streams.Read(ctx, &varvev1.ReadRequest{Stream: name, Wait: durationpb.New(time.Minute), StopWhenClosed: true}); err != nil || !page.GetClosed() {
		t.Errorf("Read = %v (error %v), want a closed shard", page, err)
	}
}

// compactionSettings are the fields that only a compacted stream has.
var compactionSettings = []protoreflect.Name{"compact", "compaction_lag", "max_compaction_lag", "delete_retention", "index_bytes"}
