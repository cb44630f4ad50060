package s3

import (
	"context"
	"errors"
	"net/http"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/varve-io/varve/tiering/bucket"
)

var _ bucket.Clock = (*Bucket)(nil)

// Time returns the Date header of the answer to one HEAD request. Any answer serves: the
// object need not exist, and a store refuses requests that are signed under a wrong clock.
func (b *Bucket) Time(ctx context.Context) (time.Time, error) {
	const key = "clock"
	out, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: b.name(), Key: b.key(key)})
	if err == nil {
		if t, ok := awsmiddleware.GetServerTime(out.ResultMetadata); ok {
			return t, nil
		}
		err = broken(false, "the response has no Date header")
	} else if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && answer.Response != nil && answer.Response.Response != nil {
		if t, err := http.ParseTime(answer.Response.Header.Get("Date")); err == nil {
			return t, nil
		}
	}
	return time.Time{}, b.fail("head", key, err)
}
