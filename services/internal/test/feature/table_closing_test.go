package feature_test

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAClosedTableIsReadButNotWritten(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		ctx, client := c.Context(), c.SDK(sdk.Options{})
		_, created := client.CreateStream(ctx, "n/t", sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: proto.Bool(true)}})
		table, err := client.Table(ctx, "n/t")
		if err := errors.Join(created, err); err != nil {
			t.Fatal(err)
		}
		_, put := table.Put(ctx, "k", []byte("v"))
		_, closed := client.CloseStream(ctx, "n/t")
		if err := errors.Join(put, closed); err != nil {
			t.Fatal(err)
		}
		if _, err := table.Put(ctx, "k", []byte("w")); !errors.Is(err, sdk.ErrStreamClosed) {
			t.Errorf("Put = %v, want the stream closed", err)
		}
		if e, err := table.Get(ctx, "k"); err != nil || string(e.Value) != "v" {
			t.Errorf("Get = %+v, %v, want the value v", e, err)
		}
	})
}
