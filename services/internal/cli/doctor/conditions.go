package doctor

import (
	"context"
	"errors"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// checkConditions tries to overwrite the doctor's object on conditions that do not hold.
func (e *examination) checkConditions(ctx context.Context, b *s3.Bucket, key string) {
	const check = "bucket"
	const advice = "Varve works without it: it looks for an object before it writes one, and varve backup copy to this store waits 10s for other copies."
	switch _, err := b.Put(ctx, key, bucket.Bytes([]byte(key)), bucket.PutOptions{IfAbsent: true}); {
	case err == nil:
		e.add(check, Warning, advice, "the store ignores If-None-Match on conditional writes")
	case !errors.Is(err, bucket.ErrExists):
		e.add(check, Warning, bucketAdvice(err, "s3:PutObject"), "cannot tell whether the store enforces conditional writes: %v", err)
	case b.EmulatesIfAbsent():
		e.add(check, Warning, advice, "the store refuses If-None-Match on conditional writes")
	default:
		e.ok(check, "the store enforces If-None-Match on conditional writes")
	}
	switch enforced, err := b.EnforcesIfMatch(ctx, key); {
	case err != nil:
		e.ok(check, "a write with If-Match, which Varve does not need, failed: %v", err)
	case enforced:
		e.ok(check, "the store enforces If-Match, which Varve does not need")
	default:
		e.ok(check, "the store ignores If-Match, which Varve does not need")
	}
}
