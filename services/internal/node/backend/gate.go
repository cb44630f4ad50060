package backend

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// gate refuses writes and deletes while the bucket is not known to hold this cluster's claim.
// Claims themselves pass. Callers retry a refused request as they do during an outage.
type gate struct {
	bucket.Bucket
	open atomic.Bool
	// unverified refuses reads too. It is set until this process has seen the claim once:
	// an object that is missing from the wrong bucket must not be taken for a lost one.
	unverified atomic.Bool
	// guard may be nil; see [Bucket.Guard].
	guard func(context.Context) error
}

var errNotClaimed = meta.Errorf(bucket.ErrUnavailable, "the bucket is not used until this cluster's claim has been found in it")

func isClaim(key string) bool { return strings.HasPrefix(key, "claims/") }

func (g *gate) unreadable(key string) bool { return g.unverified.Load() && !isClaim(key) }

func (g *gate) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if !g.open.Load() && !isClaim(key) {
		return bucket.Info{}, errNotClaimed
	}
	if g.guard == nil {
		return g.Bucket.Put(ctx, key, body, o)
	}
	if err := g.guard(ctx); err != nil {
		return bucket.Info{}, err
	}
	info, err := g.Bucket.Put(ctx, key, body, o)
	// Another write that the guard has refused may have canceled the context.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), claimWait)
	defer cancel()
	after := g.guard(ctx)
	if errors.Is(after, meta.ErrForeign) {
		return bucket.Info{}, errors.Join(after, g.Bucket.Delete(ctx, []string{key}))
	}
	return info, cmp.Or(err, after)
}

func (g *gate) Delete(ctx context.Context, keys []string) error {
	if !g.open.Load() {
		return errNotClaimed
	}
	return g.Bucket.Delete(ctx, keys)
}

func (g *gate) Tidy(ctx context.Context, age time.Duration) (int, error) {
	if !g.open.Load() {
		return 0, errNotClaimed
	}
	return g.Bucket.Tidy(ctx, age)
}

func (g *gate) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if g.unreadable(key) {
		return nil, errNotClaimed
	}
	return g.Bucket.Get(ctx, key, offset, length)
}

func (g *gate) Parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	if g.unreadable(key) {
		return errNotClaimed
	}
	return g.Bucket.Parts(ctx, key, offset, lengths, buffer, each)
}

func (g *gate) Load(ctx context.Context, key string, limit int64) ([]byte, bucket.Info, error) {
	if g.unreadable(key) {
		return nil, bucket.Info{}, errNotClaimed
	}
	return g.Bucket.Load(ctx, key, limit)
}

func (g *gate) Head(ctx context.Context, key string) (bucket.Info, error) {
	if g.unreadable(key) {
		return bucket.Info{}, errNotClaimed
	}
	return g.Bucket.Head(ctx, key)
}

func (g *gate) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	if g.unreadable(prefix) {
		return func(yield func(bucket.Info, error) bool) { yield(bucket.Info{}, errNotClaimed) }
	}
	return g.Bucket.List(ctx, prefix, after)
}
