package feature_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestClosingAClientStoresItsQueuedRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id, client := c.Create("n/s", 1)[0], c.SDK(sdk.Options{})
		c.Delay(10*time.Millisecond, time.Millisecond)
		producer := client.Producer("n/s")
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			c.Must(producer.AppendAsync(t.Context(), sdk.Record{Value: []byte(want[i])}, nil))
		}
		c.Must(client.Close())
		c.Holds(id, want...)
	})
}

func TestAReadWithoutOptionsBeginsAtTheStart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("n/s", 1)[0], "one", "two")
		var got []string
		for r, err := range c.SDK(sdk.Options{}).Read(t.Context(), "n/s") {
			c.Must(err)
			got = append(got, string(r.Value))
		}
		if want := []string{"one", "two"}; !slices.Equal(got, want) {
			t.Errorf("Read = %q, want %q", got, want)
		}
	})
}

func TestAGroupDoesNotPassTrimmedRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id, client := c.Create("n/jobs", 1)[0], c.SDK(sdk.Options{})
		c.Append(id, "one", "two", "three")
		c.Commit(id, "g", 1)
		_, err := client.Trim(t.Context(), sdk.Shard{Stream: "n/jobs"}, 2)
		c.Must(err)
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		c.Advance(20 * time.Second)
		w.stop()
		if len(w.got) > 0 || len(w.errs) == 0 || !errors.Is(w.errs[0], sdk.ErrOffsetOutOfRange) {
			t.Fatalf("the loop got %d records and the errors %v, want only ErrOffsetOutOfRange", len(w.got), w.errs)
		}
		requireText(t, "the error", w.errs[0], "SkipTrimmed")
		if got := c.Position(id, "g"); got != 1 {
			t.Errorf("position = %d, want it to stay at 1", got)
		}
	})
}
