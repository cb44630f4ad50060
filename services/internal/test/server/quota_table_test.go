package server_test

import (
	"bytes"
	"errors"
	"sync"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestTableOperationsAreChargedToTheQuota(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		const plenty, callers = uint64(1 << 30), 20
		client := limitNew(c, &sdk.Quota{BytesInPerSecond: new(plenty), BytesOutPerSecond: new(plenty), RequestsPerSecond: new(plenty)})
		kv, err := client.CreateTable(t.Context(), "a/t")
		if err != nil {
			t.Fatal(err)
		}
		before := usageOf(t, client, "requests").GetTotal()
		var running sync.WaitGroup
		for range callers { // Their operations share requests.
			running.Go(func() {
				_, putErr := kv.Put(t.Context(), "k", make([]byte, 99))
				_, getErr := kv.Get(t.Context(), "k")
				if err := errors.Join(putErr, getErr); err != nil {
					t.Error(err)
				}
			})
		}
		running.Wait()
		for listed, listErr := range kv.List(t.Context(), "") {
			got, err := kv.Get(t.Context(), listed.Key)
			if err := errors.Join(listErr, err); err != nil || len(listed.Value) != 99 || !bytes.Equal(got.Value, listed.Value) {
				t.Errorf("listed %+v and got %+v (error %v), want the value of 99 bytes", listed, got, err)
			}
		}
		c.Settle()
		for resource, want := range map[string]uint64{"requests": before + 2*callers + 2, "bytes_in": callers * 100, "bytes_out": (callers+1)*99 + 100} {
			if got := usageOf(t, client, resource).GetTotal(); got < want {
				t.Errorf("%s = %d, want at least %d", resource, got, want)
			}
		}
	})
}
