package backend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// probeBytes is enough to show a loss of bandwidth, and a path that drops large packets.
	probeBytes = 1 << 20
	probePause = 1500 * time.Millisecond
	// slowTransfer is the rate in bytes a second below which a request is a reason to probe.
	slowTransfer = 4 << 20
)

// Sensor tests whether this broker can use the bucket.
func (b *Bucket) Sensor(broker meta.BrokerID) fitness.Sensor {
	key := fmt.Sprintf("%s-%x", tiering.ProbeKey, string(broker)) // Some stores limit the writes to one key.
	probe := func(ctx context.Context) error { return b.probe(ctx, key) }
	return fitness.Sensor{Check: b.Err, Probe: probe, Pause: probePause}
}

// probe writes, reads and deletes an object that belongs to no stream.
func (b *Bucket) probe(ctx context.Context, key string) error {
	if _, err := b.gate.Put(ctx, key, bucket.Bytes(make([]byte, probeBytes)), bucket.PutOptions{}); err != nil {
		return err
	}
	_, err := b.gate.Get(ctx, key, 0, probeBytes)
	_ = b.gate.Delete(ctx, []string{key}) // The next probe replaces an object that is left.
	if errors.Is(err, bucket.ErrNotExist) {
		return nil // The delete of an earlier probe has arrived late.
	}
	return err
}

// watched tells a meter of uploads and reads that fail or take long.
type watched struct {
	bucket.Bucket
	meter *fitness.Meter
}

func (w watched) observe(ctx context.Context, bytes int64, request func() error) error {
	work := w.meter.Begin(time.Duration(max(bytes, 0)/slowTransfer) * time.Second)
	err := request()
	outage := errors.Is(err, meta.ErrUnavailable) || errors.Is(err, meta.ErrUnknown)
	w.meter.End(work, outage && ctx.Err() == nil)
	return err
}

func (w watched) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (info bucket.Info, err error) {
	err = w.observe(ctx, body.Size(), func() error {
		info, err = w.Bucket.Put(ctx, key, body, o)
		return err
	})
	return info, err
}

func (w watched) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = w.observe(ctx, length, func() error {
		data, err = w.Bucket.Get(ctx, key, offset, length)
		return err
	})
	return data, err
}

func (w watched) Parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	var bytes int64
	for _, n := range lengths {
		bytes += n
	}
	return w.observe(ctx, bytes, func() error { return w.Bucket.Parts(ctx, key, offset, lengths, buffer, each) })
}

func (w watched) Load(ctx context.Context, key string, limit int64) (data []byte, info bucket.Info, err error) {
	err = w.observe(ctx, 0, func() error {
		data, info, err = w.Bucket.Load(ctx, key, limit)
		return err
	})
	return data, info, err
}

func (w watched) Head(ctx context.Context, key string) (info bucket.Info, err error) {
	err = w.observe(ctx, 0, func() error {
		info, err = w.Bucket.Head(ctx, key)
		return err
	})
	return info, err
}

// List observes the time until the first result, since the caller sets the pace afterwards.
func (w watched) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		work, waiting := w.meter.Begin(0), true
		for info, err := range w.Bucket.List(ctx, prefix, after) {
			if waiting {
				waiting = false
				w.meter.End(work, err != nil && ctx.Err() == nil)
			}
			if !yield(info, err) {
				return
			}
		}
		if waiting {
			w.meter.End(work, false)
		}
	}
}
