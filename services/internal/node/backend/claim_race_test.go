package backend

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// beforeList calls a function before each listing.
type beforeList struct {
	bucket.Bucket
	call func()
}

func (b beforeList) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	b.call()
	return b.Bucket.List(ctx, prefix, after)
}

// A broker of a new cluster starts although another one writes the claim between two of its listings.
func TestClaimWrittenDuringAStart(t *testing.T) {
	for listing := int32(1); listing <= 4; listing++ {
		synctest.Test(t, func(t *testing.T) {
			kv, shared := memkv.New(memkv.Options{}), mem.New("shared")
			var listings atomic.Int32
			var other sync.WaitGroup
			var otherErr error
			overtaken := beforeList{shared, func() {
				if listings.Add(1) == listing {
					other.Go(func() { _, otherErr = joined(t, kv, shared, clustered("b")) })
					synctest.Wait()
				}
			}}
			_, err := joined(t, kv, overtaken, clustered("a"))
			other.Wait()
			if err := errors.Join(err, otherErr); err != nil {
				t.Errorf("another broker started before listing %d: got %v, want no error", listing, err)
			}
		})
	}
}
