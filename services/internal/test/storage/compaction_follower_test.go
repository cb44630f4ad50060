package storage_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A follower serves the archive from a manifest that it has cached for some seconds.
func TestAReaderOfACachedManifestSeesTheDeleteOfItsValue(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--sweep-interval=1s"}}, func(t *testing.T, c *nodetest.Cluster) {
		second := durationpb.New(time.Second)
		id := c.CreateWith(&varvev1.CreateStreamRequest{
			Stream: "n/s", Settings: &varvev1.StreamSettings{Compact: new(true), CompactionLag: second, DeleteRetention: second},
		})[0]
		client := c.SDK(sdk.Options{})
		put := func(key string, value []byte) {
			_, err := client.Append(c.Context(), "n/s", []sdk.Record{{Key: []byte(key), Value: value}}, sdk.AppendOptions{Ack: sdk.AckArchive})
			c.Must(err)
		}
		put("key", []byte("old"))
		follower := c.Leader(id).Others()[0]
		read := func() (value []byte, records int) {
			for next := uint64(0); ; {
				page, err := follower.Client.Streams.Read(c.Context(), &varvev1.ReadRequest{Stream: "n/s", Start: &varvev1.ReadRequest_Offset{Offset: next}})
				c.Must(err)
				for _, r := range page.GetRecords() {
					if string(r.GetKey()) == "key" {
						value, records = r.GetValue(), records+1
					}
				}
				if page.GetNextOffset() == next {
					return value, records
				}
				next = page.GetNextOffset()
			}
		}
		read()
		put("key", nil)
		c.Eventually("compaction has removed the key", func() bool {
			put("other", []byte("x"))
			value, records := read()
			if value != nil {
				t.Fatalf("a reader ends with the deleted value %q", value)
			}
			return records == 0
		})
	})
}
