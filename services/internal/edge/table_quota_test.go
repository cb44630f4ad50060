package edge_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/api"
)

func TestTableOperationsAreChargedToTheQuota(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		const plenty, callers = uint64(1 << 30), 20
		client := w.limit(t, api.Options{}, &sdk.Quota{BytesInPerSecond: new(plenty), BytesOutPerSecond: new(plenty), RequestsPerSecond: new(plenty)})
		kv := createTable(t, client, sdk.CreateOptions{})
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
		kv.holds("k=" + string(make([]byte, 99)))
		time.Sleep(time.Second)
		for resource, want := range map[string]uint64{"requests": before + 2*callers + 2, "bytes_in": callers * 100, "bytes_out": (callers+1)*99 + 100} {
			if got := usageOf(t, client, resource).GetTotal(); got < want {
				t.Errorf("%s = %d, want at least %d", resource, got, want)
			}
		}
	})
}
