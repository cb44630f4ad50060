package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"

	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/varve-io/varve/tiering/bucket"
)

// checkGeneralPurpose rejects S3 Express One Zone, whose directory buckets and access
// points have reserved name suffixes. They list keys in no order and cannot resume a
// listing at a key.
func checkGeneralPurpose(loc bucket.Location) error {
	if !strings.HasSuffix(loc.Bucket, "--x-s3") && !strings.HasSuffix(loc.Bucket, "--xa-s3") {
		return nil
	}
	return &bucket.Error{Op: "open", Bucket: loc.String(), Kind: bucket.ErrInvalid,
		Err:    errors.New("S3 Express directory buckets are not supported, because they do not list keys in order"),
		Advice: "use a general purpose bucket"}
}

// regionAdvice names the bucket's region if the store's response does.
func regionAdvice(err error) string {
	if resp, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		if region := resp.Response.Header.Get("X-Amz-Bucket-Region"); region != "" {
			return fmt.Sprintf("the bucket is in region %[1]s: set region=%[1]s in the bucket URL", region)
		}
	}
	return "the region is wrong: set the bucket's region in the bucket URL (region=NAME)"
}

// noCredentials is the verdict on a request that was not sent for lack of credentials.
func noCredentials(err error) *verdict {
	if errors.Is(err, context.Canceled) {
		return &verdict{kind: bucket.ErrUnavailable, err: err, own: true}
	}
	return &verdict{kind: bucket.ErrDenied, err: err, sick: true, renew: true,
		advice: "give credentials by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or a profile"}
}

// tlsAdvice returns what to do about a TLS handshake that will fail again, and "" for
// any other error.
func tlsAdvice(err error) string {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "the store's certificate is not accepted: check its host name and expiry, and name the file of a private CA in AWS_CA_BUNDLE"
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return "the endpoint does not speak TLS: write http:// in the endpoint, or use the store's TLS port"
	}
	return ""
}
