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
	put, get, head, list, delete prometheus.Counter // requests
	read, written                prometheus.Counter // bytes
}

func meter(b bucket.Bucket, registry prometheus.Registerer) *metered {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_bucket_requests_total", Help: "Requests to the bucket. A request counts once, whatever its number of parts, pages and immediate retries.",
	}, []string{"operation"})
	of := requests.WithLabelValues
	m := &metered{
		Bucket: b, put: of("put"), get: of("get"), head: of("head"), list: of("list"), delete: of("delete"),
		read:    prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_bucket_read_bytes_total", Help: "Bytes of objects of all kinds read from the bucket."}),
		written: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_bucket_written_bytes_total", Help: "Bytes of objects of all kinds written to the bucket."}),
	}
	registry.MustRegister(requests, m.read, m.written)
	return m
}

func (m *metered) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	m.put.Inc()
	info, err := m.Bucket.Put(ctx, key, body, o)
	if err == nil {
		m.written.Add(float64(info.Size))
	}
	return info, err
}

func (m *metered) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	m.get.Inc()
	p, err := m.Bucket.Get(ctx, key, offset, length)
	m.read.Add(float64(len(p)))
	return p, err
}

func (m *metered) Parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	m.get.Inc()
	return m.Bucket.Parts(ctx, key, offset, lengths, buffer, func(i int, p []byte) {
		m.read.Add(float64(len(p)))
		each(i, p)
	})
}

func (m *metered) Load(ctx context.Context, key string, limit int64) ([]byte, bucket.Info, error) {
	m.get.Inc()
	p, info, err := m.Bucket.Load(ctx, key, limit)
	m.read.Add(float64(len(p)))
	return p, info, err
}

func (m *metered) Head(ctx context.Context, key string) (bucket.Info, error) {
	m.head.Inc()
	return m.Bucket.Head(ctx, key)
}

func (m *metered) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	m.list.Inc()
	return m.Bucket.List(ctx, prefix, after)
}

func (m *metered) Tidy(ctx context.Context, age time.Duration) (int, error) {
	m.list.Inc()
	return m.Bucket.Tidy(ctx, age)
}

func (m *metered) Delete(ctx context.Context, keys []string) error {
	m.delete.Inc()
	return m.Bucket.Delete(ctx, keys)
}
