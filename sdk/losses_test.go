package sdk

import (
	"errors"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
)

func TestClientCloseReportsDroppedRecords(t *testing.T) {
	f := newFake(t)
	f.make("ns/s", 3)
	c := dial(t, f, quick())
	p := c.Producer("ns/s", ProducerOptions{Partitioner: RoundRobin})
	if n, err := p.Shards(within(t)); n != 3 || err != nil {
		t.Fatalf("Shards = %d, %v; want 3", n, err)
	}
	f.kill()
	for range 7 {
		if err := p.AppendAsync(within(t), Record{}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Close(); !errors.Is(err, ErrClosed) || !strings.Contains(err.Error(), "dropped 7 records") {
		t.Errorf("Close = %v, want an ErrClosed that counts 7 records", err)
	}
	if err := c.Close(); err != nil {
		t.Errorf("second Close = %v, want nil", err)
	}
	if err := p.Close(within(t)); !errors.Is(err, ErrClosed) {
		t.Errorf("Producer.Close after Client.Close = %v, want ErrClosed", err)
	}
}

func TestClientCloseReportsAFailureThatNoCallReported(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		f := newFake(t)
		f.make("ns/s", 1)
		c := dial(t, f, quick())
		p := c.Producer("ns/s")
		if err := p.AppendAsync(within(t), Record{Value: make([]byte, batch.MaxRecord+1)}, nil); err != nil {
			t.Fatal(err)
		}
		_, _ = p.Append(within(t), Record{}) // returns after the first record has failed
		want := ErrInvalid
		if flushed {
			if err := p.Flush(within(t)); !errors.Is(err, ErrInvalid) {
				t.Errorf("Flush = %v, want ErrInvalid", err)
			}
			want = nil
		}
		if err := c.Close(); !errors.Is(err, want) {
			t.Errorf("flushed %v: Close = %v, want %v", flushed, err, want)
		}
	}
}
