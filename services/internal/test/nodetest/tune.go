package nodetest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering/bucket"
)

// ShiftedClocks returns an [Options.Tune] that adds offset, in nanoseconds, to the brokers' wall clocks.
func ShiftedClocks(offset *atomic.Int64) func(*Node, *node.Options) {
	return func(_ *Node, o *node.Options) {
		o.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	}
}

// SkippedTime is [ShiftedClocks] that also shifts the bucket's clock, so that the brokers accept the
// new time within seconds. Retentions and schedules follow it, but timers and leases do not.
func SkippedTime(offset *atomic.Int64) func(*Node, *node.Options) {
	return func(n *Node, o *node.Options) {
		ShiftedClocks(offset)(n, o)
		o.Bucket = datedBucket{o.Bucket, o.Now}
	}
}

type datedBucket struct {
	bucket.Bucket
	now func() time.Time
}

func (b datedBucket) Time(context.Context) (time.Time, error) { return b.now(), nil }

// SignedBy returns an [Options.Tune] that turns on --direct-reads, with a bucket whose URLs signer makes.
func SignedBy(signer bucket.Presigner) func(*Node, *node.Options) {
	return func(_ *Node, o *node.Options) {
		o.Config.DirectReads = true
		o.Bucket = struct {
			*bucketLink
			bucket.Presigner
		}{o.Bucket.(*bucketLink), signer}
	}
}

// LateWatches returns an [Options.Tune] with which one broker's watches of the catalog under a
// prefix deliver each change after a delay.
func LateWatches(id meta.BrokerID, prefix string, delay time.Duration) func(*Node, *node.Options) {
	return func(n *Node, o *node.Options) {
		if n.ID == id {
			o.KV = lateCatalog{o.KV.(node.CatalogStore), prefix, delay}
		}
	}
}

type lateCatalog struct {
	node.CatalogStore
	prefix string
	delay  time.Duration
}

func (l lateCatalog) Watch(ctx context.Context, prefix string, from meta.Revision) kvstore.Watch {
	prompt := l.CatalogStore.Watch(ctx, prefix, from)
	if !strings.HasPrefix(prefix, l.prefix) {
		return prompt
	}
	w := &delayedWatch{Watch: prompt, changes: make(chan kvstore.Changes)}
	ctx, w.cancel = context.WithCancel(ctx)
	w.pump.Go(func() {
		defer close(w.changes)
		for changes := range prompt.C() {
			select {
			case <-time.After(l.delay):
			case <-ctx.Done():
			}
			select {
			case w.changes <- changes:
			case <-ctx.Done():
			}
		}
	})
	return w
}

// Sized returns usual, or short when the tests run with -short, as they do under the race detector.
func Sized[T any](usual, short T) T {
	if testing.Short() {
		return short
	}
	return usual
}
