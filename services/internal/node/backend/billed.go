package backend

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

// keysPerRequest is how many keys S3 returns in one page of a listing, or deletes in one request.
const keysPerRequest = 1000

// Requests counts what this process has asked of the bucket, as an object store charges for it.
// Unlike the metrics, it counts each page of a listing and each batch of deletes.
type Requests struct {
	Start                             time.Time
	Period                            time.Duration
	Puts, Gets, Heads, Lists, Deletes uint64
	ReadBytes, WrittenBytes           uint64
}

// tally is a metric together with a count that the process can read.
type tally struct {
	metric interface{ Add(float64) }
	billed atomic.Uint64
}

func (t *tally) add(n int64) {
	t.metric.Add(float64(n))
	t.billed.Add(uint64(n))
}

// Requests returns the requests since the bucket was opened.
func (b *Bucket) Requests() Requests {
	m := b.meter
	return Requests{
		Start: m.start, Period: time.Since(m.start),
		Puts: m.put.billed.Load(), Gets: m.get.billed.Load(), Heads: m.head.billed.Load(), Lists: m.list.billed.Load(), Deletes: m.delete.billed.Load(),
		ReadBytes: m.read.billed.Load(), WrittenBytes: m.written.billed.Load(),
	}
}

// List is [bucket.Bucket.List].
func (b *Bucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return b.gate.List(ctx, prefix, after)
}
