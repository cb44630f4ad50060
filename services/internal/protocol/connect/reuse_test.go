package connect_test

import (
	"sync"
	"testing"

	"github.com/varve-io/varve/sdk"
)

// Producers and readers of one client share memory, and so do their sessions in the server.
// A record that was read without [sdk.Reuse] stays as it is.
func TestRecordsKeepTheirBytesAmongReadersThatReuse(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		const records = 300
		w.make("a/b", 1)
		client, err := sdk.Dial(w.url, sdk.Options{DialContext: w.dial})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx := w.Context()
		read := func(o ...sdk.ReadOption) (got []sdk.Record) {
			for r, err := range client.Read(ctx, "a/b", append(o, sdk.FromStart(), sdk.Follow())...) {
				if err != nil || string(r.Value) != numbered(4, len(got)) {
					t.Errorf("record %d holds something else: %v", len(got), err)
					break
				}
				if got = append(got, r); len(got) == records {
					break
				}
			}
			return got
		}
		var readers sync.WaitGroup
		p := client.Producer("a/b")
		for i := range records {
			if _, err := p.Append(ctx, sdk.Record{Value: []byte(numbered(4, i))}); err != nil {
				t.Error(err)
			}
			if i%100 != 0 {
				continue
			}
			readers.Go(func() { read(sdk.Reuse()) })
			readers.Go(func() {
				for i, r := range read() {
					if string(r.Value) != numbered(4, i) {
						t.Errorf("record %d has changed", i)
						return
					}
				}
			})
		}
		readers.Wait()
	})
}
