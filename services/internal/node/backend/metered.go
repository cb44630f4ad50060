package backend

import (
	"context"
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/tiering/bucket"
)

// metered counts the requests to a bucket and their bytes, for which object stores charge.
type metered struct {
	bucket.Bucket
	start                        time.Time
	put, get, head, list, delete tally // requests
	read, written                tally // bytes
}

func meter(b bucket.Bucket, registry prometheus.Registerer) *metered {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_bucket_requests_total", Help: "Requests to the bucket. A request counts once, whatever its number of parts, pages and immediate retries.",
	}, []string{"operation"})
	read := prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_bucket_read_bytes_total", Help: "Bytes of objects of all kinds read from the bucket."})
	written := prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_bucket_written_bytes_total", Help: "Bytes of objects of all kinds written to the bucket."})
	registry.MustRegister(requests, read, written)
	of := func(operation string) tally { return tally{metric: requests.WithLabelValues(operation)} }
	return &metered{
		Bucket: b, start: time.Now(), put: of("put"), get: of("get"), head: of("head"), list: of("list"), delete: of("delete"),
		read: tally{metric: read}, written: tally{metric: written},
	}
}

func (m *metered) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	m.put.add(1)
	info, err := m.Bucket.Put(ctx, key, body, o)
	if err == nil {
		m.written.add(info.Size)
	}
	return info, err
}

func (m *metered) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	m.get.add(1)
	p, err := m.Bucket.Get(ctx, key, offset, length)
	m.read.add(int64(len(p)))
	return p, err
}

func (m *metered) Parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	m.get.add(1)
	return m.Bucket.Parts(ctx, key, offset, lengths, buffer, func(i int, p []byte) {
		m.read.add(int64(len(p)))
		each(i, p)
	})
}

func (m *metered) Load(ctx context.Context, key string, limit int64) ([]byte, bucket.Info, error) {
	m.get.add(1)
	p, info, err := m.Bucket.Load(ctx, key, limit)
	m.read.add(int64(len(p)))
	return p, info, err
}

func (m *metered) Head(ctx context.Context, key string) (bucket.Info, error) {
	m.head.add(1)
	return m.Bucket.Head(ctx, key)
}

func (m *metered) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	m.list.add(1)
	return func(yield func(bucket.Info, error) bool) {
		keys := 0
		for info, err := range m.Bucket.List(ctx, prefix, after) {
			if keys > 0 && keys%keysPerRequest == 0 {
				m.list.billed.Add(1)
			}
			if keys++; !yield(info, err) {
				return
			}
		}
	}
}

func (m *metered) Tidy(ctx context.Context, age time.Duration) (int, error) {
	m.list.add(1)
	return m.Bucket.Tidy(ctx, age)
}

func (m *metered) Delete(ctx context.Context, keys []string) error {
	m.delete.add(1)
	m.delete.billed.Add(uint64(max(len(keys)-1, 0) / keysPerRequest))
	return m.Bucket.Delete(ctx, keys)
}
