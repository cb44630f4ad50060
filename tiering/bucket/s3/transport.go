package s3

import (
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/encoding/httpbinding"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/varve-io/varve/tiering/bucket"
)

// Transport lets another S3 client read the bucket with this one's endpoint, region,
// credentials, trusted certificates and retries. It takes unsigned, path-style requests
// without a body, and ignores their scheme and host. An error response is returned as a
// [*bucket.Error].
func (b *Bucket) Transport() http.RoundTripper { return transport{b} }

type transport struct{ b *Bucket }

// emptySHA256 is the payload hash of a request without a body.
const emptySHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

func (t transport) RoundTrip(r *http.Request) (resp *http.Response, err error) {
	b := t.b
	path := strings.TrimPrefix(r.URL.Path, "/"+b.loc.Bucket)
	op, class, request, key := "get", b.reads, "GetObject", strings.TrimPrefix(path, "/")
	if key == "" {
		op, class, request, key = "list", b.lists, "ListObjectsV2", r.URL.Query().Get("prefix")
	}
	key, _ = b.relative(key)
	err = class.do(r.Context(), request, 0, func(attempt context.Context) error {
		// The attempt's deadline covers the response's header. Its body is read later.
		ctx, cancel := context.WithCancelCause(r.Context())
		defer context.AfterFunc(attempt, func() { cancel(context.Cause(attempt)) })()
		if resp, err = t.send(r.Clone(ctx), path); err != nil {
			cancel(err)
			return err
		}
		resp.Body = &watchedBody{resp.Body, b.opts.RequestTimeout, cancel}
		return nil
	})
	if err != nil {
		return nil, b.fail(op, key, err)
	}
	return resp, nil
}

// send addresses, signs and sends a request for a path below the bucket.
func (t transport) send(r *http.Request, path string) (*http.Response, error) {
	ctx, o := r.Context(), t.b.client.Options()
	endpoint, err := o.EndpointResolverV2.ResolveEndpoint(ctx, s3.EndpointParameters{
		Bucket: t.b.name(), Region: &o.Region, Endpoint: o.BaseEndpoint, ForcePathStyle: &o.UsePathStyle,
		UseFIPS:      aws.Bool(o.EndpointOptions.UseFIPSEndpoint == aws.FIPSEndpointStateEnabled),
		UseDualStack: aws.Bool(o.EndpointOptions.UseDualStackEndpoint == aws.DualStackEndpointStateEnabled),
	})
	if err != nil {
		return nil, &verdict{kind: bucket.ErrRefused, err: err, advice: adviceEndpoint, own: true}
	}
	creds, err := o.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, noCredentials(err)
	}
	u := endpoint.URI
	u.RawPath = strings.TrimSuffix(u.EscapedPath(), "/") + httpbinding.EscapePath(path, false)
	u.Path, u.RawQuery = strings.TrimSuffix(u.Path, "/")+path, r.URL.RawQuery
	r.URL, r.Host = &u, ""
	r.Header.Del("Accept-Encoding")
	r.Header.Set("X-Amz-Content-Sha256", emptySHA256)
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err := signer.SignHTTP(ctx, creds, r, emptySHA256, "s3", o.Region, time.Now()); err != nil {
		return nil, err
	}
	r.Header.Set("Accept-Encoding", "identity")
	resp, err := o.HTTPClient.Do(r)
	if err != nil || resp.StatusCode < 300 {
		return resp, err
	}
	defer func() { _ = resp.Body.Close() }()
	var refusal struct{ Code, Message string }
	_ = xml.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&refusal) // Without a code, the status decides.
	return nil, &smithyhttp.ResponseError{Response: &smithyhttp.Response{Response: resp},
		Err: &smithy.GenericAPIError{Code: refusal.Code, Message: refusal.Message}}
}

// watchedBody ends a response when one read of its body takes longer than a timeout.
type watchedBody struct {
	io.ReadCloser
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

func (w *watchedBody) Read(p []byte) (int, error) {
	defer time.AfterFunc(w.timeout, func() { w.cancel(context.DeadlineExceeded) }).Stop()
	return w.ReadCloser.Read(p)
}

func (w *watchedBody) Close() error {
	defer w.cancel(nil)
	return w.ReadCloser.Close()
}
