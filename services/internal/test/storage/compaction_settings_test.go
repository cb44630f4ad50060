package storage_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestCompactionSettingsAreStored(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("a")
		want := &sdk.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Minute), DeleteRetention: durationpb.New(time.Hour), IndexBytes: new(uint64(1 << 20))}
		if got, err := c.SDK(sdk.Options{}).CreateStream(t.Context(), "a/b", sdk.CreateOptions{Settings: want}); err != nil || !proto.Equal(got.GetSettings(), want) {
			t.Errorf("settings = %v (error %v), want %v", got.GetSettings(), err, want)
		}
	})
}

func TestACompactedStreamRefusesRecordsWithoutAKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("a")
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		if _, err := client.CreateStream(ctx, "a/b", sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: new(true)}}); err != nil {
			t.Fatal(err)
		}
		keyed, keyless := batch.Record{Key: []byte{}, Value: []byte("kept")}, batch.Record{Value: make([]byte, 1000)}
		for _, r := range []*varvev1.AppendRequest{
			{Records: []*varvev1.Record{{Key: []byte("k")}, {}}},
			{Records: []*varvev1.Record{{}}, Ack: varvev1.Ack_ACK_NONE},
			{Batch: nodetest.Encode(t, batch.None, keyed, keyless)},
			{Batch: nodetest.Encode(t, batch.Zstd, keyed, keyless)},
		} {
			r.Stream = "a/b"
			_, err := c.Any().Client.Streams.Append(ctx, r)
			nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		if _, err := client.Producer("a/b").Append(ctx, sdk.Record{Value: []byte("v")}); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("a producer's record without a key: error = %v, want invalid", err)
		}
		if _, err := c.Any().Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: "a/b", Batch: nodetest.Encode(t, batch.None, keyed)}); err != nil {
			t.Errorf("a record with an empty key: %v", err)
		}
		if got := c.Read(c.Shard("a/b", 0), 0); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("the stream holds %q, want only the record with a key", got)
		}
	})
}

// Rows: K6
func TestK6_OnlyItsOwnRetentionAppliesToACompactedStream(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client, minute := t.Context(), c.SDK(sdk.Options{}), durationpb.New(time.Minute)
		if _, err := client.CreateNamespace(ctx, "a", &sdk.NamespaceSettings{Streams: &sdk.StreamSettings{RetentionAge: minute}}, ""); err != nil {
			t.Fatal(err)
		}
		for name, own := range map[string]*durationpb.Duration{"a/inherits": nil, "a/asks": minute} {
			if _, err := client.CreateStream(ctx, name, sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: new(true), RetentionAge: own}}); err != nil {
				t.Fatal(err)
			}
			if _, err := client.Append(ctx, name, []sdk.Record{{Key: []byte("k"), Value: []byte("v")}}, sdk.AppendOptions{Ack: sdk.AckArchive}); err != nil {
				t.Fatal(err)
			}
		}
		c.Advance(5 * time.Minute)
		for name, want := range map[string]uint64{"a/inherits": 0, "a/asks": 1} {
			if tail, err := client.CheckTail(ctx, sdk.Shard{Stream: name}); err != nil || tail.Start != want {
				t.Errorf("%s starts at %d (error %v), want %d", name, tail.Start, err, want)
			}
		}
	})
}
