package edge_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// compactionSettings are the fields that only a compacted stream has.
var compactionSettings = []protoreflect.Name{"compact", "compaction_lag", "delete_retention", "index_bytes"}

func TestCompactionSettingsAreStored(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		want := &sdk.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Minute), DeleteRetention: durationpb.New(time.Hour), IndexBytes: new(uint64(1 << 20))}
		if got, err := w.sdkClient().CreateStream(t.Context(), "a/b", sdk.CreateOptions{Settings: want}); err != nil || !proto.Equal(got.GetSettings(), want) {
			t.Errorf("settings = %v (error %v), want %v", got.GetSettings(), err, want)
		}
	})
}

func (w *world) sdkClient() *sdk.Client {
	w.t.Helper()
	client, err := sdk.Dial(w.url, sdk.Options{DialContext: w.dial})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestACompactedStreamRefusesRecordsWithoutAKey(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		ctx, client := t.Context(), w.sdkClient()
		if _, err := client.CreateStream(ctx, "a/b", sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: new(true)}}); err != nil {
			t.Fatal(err)
		}
		keyed, keyless := batch.Record{Key: []byte{}, Value: []byte("kept")}, batch.Record{Value: make([]byte, 1000)}
		compressed, err := new(batch.Codec).Encode([]batch.Record{keyed, keyless}, batch.Zstd, batch.NoProducer()) // A shared compressor would outlive the bubble.
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []*varvev1.AppendRequest{
			{Records: []*varvev1.Record{{Key: []byte("k")}, {}}},
			{Records: []*varvev1.Record{{}}, Ack: varvev1.Ack_ACK_NONE},
			{Batch: encode(t, batch.None, keyed, keyless)},
			{Batch: compressed},
		} {
			r.Stream = "a/b"
			_, err := w.streams.Append(ctx, r)
			refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		if _, err := client.Producer("a/b").Append(ctx, sdk.Record{Value: []byte("v")}); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("a producer's record without a key: error = %v, want invalid", err)
		}
		if _, err := w.streams.Append(ctx, &varvev1.AppendRequest{Stream: "a/b", Batch: encode(t, batch.None, keyed)}); err != nil {
			t.Errorf("a record with an empty key: %v", err)
		}
		if got := w.values("a/b"); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("the stream holds %q, want only the record with a key", got)
		}
	})
}

// Rows: K6
func TestK6_OnlyItsOwnRetentionAppliesToACompactedStream(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		ctx, client, minute := t.Context(), w.sdkClient(), durationpb.New(time.Minute)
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
		time.Sleep(5 * time.Minute)
		for name, want := range map[string]uint64{"a/inherits": 0, "a/asks": 1} {
			if tail, err := client.CheckTail(ctx, sdk.Shard{Stream: name}); err != nil || tail.Start != want {
				t.Errorf("%s starts at %d (error %v), want %d", name, tail.Start, err, want)
			}
		}
	})
}
