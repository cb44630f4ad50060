//go:build minio

package s3

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

// wantRefusal checks that every kind of call ends with a refusal and its advice.
func wantRefusal(t *testing.T, b *Bucket, kind error, advice string) {
	t.Helper()
	ctx, errs := t.Context(), map[string]error{}
	_, errs["get"] = b.Get(ctx, "x", 0, 1)
	_, _, errs["load"] = b.Load(ctx, "x", 1)
	_, errs["head"] = b.Head(ctx, "x")
	_, errs["put"] = b.Put(ctx, "x", bucket.Bytes(nil), ifAbsent)
	for _, errs["list"] = range b.List(ctx, "", "") {
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "/"+testBucket+"/x", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, errs["transport"] = b.Transport().RoundTrip(request)
	for call, err := range errs {
		if !errors.Is(err, bucket.ErrRefused) || !errors.Is(err, kind) || !strings.Contains(err.Error(), advice) {
			t.Errorf("%s = %v, want %q with the advice %q", call, err, kind, advice)
		}
	}
}

func withoutRetries(t *testing.T) Options {
	opts := testOptions()
	opts.Events.Retry = func(name string, err error, _ time.Duration) { t.Errorf("%s was retried after: %v", name, err) }
	return opts
}

func TestPermanentRefusals(t *testing.T) {
	for _, c := range []struct {
		status       int
		code, region string
		kind         error
		advice       string
	}{
		{403, "AccessDenied", "", bucket.ErrDenied, "check the credentials"},
		{403, "InvalidObjectState", "", bucket.ErrArchived, "restore the object"},
		{404, "NoSuchBucket", "", bucket.ErrRefused, "make the bucket"},
		{301, "PermanentRedirect", "eu-west-1", bucket.ErrRefused, "set region=eu-west-1"},
		{400, "AuthorizationHeaderMalformed", "", bucket.ErrRefused, "the region is wrong"},
		{405, "MethodNotAllowed", "", bucket.ErrRefused, "check that it speaks S3"},
	} {
		t.Run(c.code, func(t *testing.T) {
			p := newProxy(t)
			p.script(func(w http.ResponseWriter, r *http.Request, forward http.Handler) bool {
				w.Header().Set("X-Amz-Bucket-Region", c.region)
				return answer(c.status, c.code)(w, r, forward)
			})
			wantRefusal(t, p.openWith(t, withoutRetries(t)), c.kind, c.advice)
		})
	}
}

func TestTLSMistakesAreRefusals(t *testing.T) {
	private := httptest.NewUnstartedServer(http.NotFoundHandler())
	private.Config.ErrorLog = log.New(io.Discard, "", 0)
	private.StartTLS()
	defer private.Close()
	for endpoint, advice := range map[string]string{
		private.URL: "AWS_CA_BUNDLE",
		strings.Replace(server.Endpoint(), "http:", "https:", 1): "write http://",
	} {
		wantRefusal(t, openAt(t, "s3://"+testBucket+"?endpoint="+endpoint, withoutRetries(t)), bucket.ErrRefused, advice)
	}
}

func TestS3ExpressIsRejected(t *testing.T) {
	_, err := Open(t.Context(), server.URL("logs--use1-az4--x-s3", ""), testOptions())
	if !errors.Is(err, bucket.ErrInvalid) || !strings.Contains(err.Error(), "general purpose bucket") {
		t.Fatalf("open = %v, want ErrInvalid with advice", err)
	}
}

// While the requests for other objects fail, a first attempt does not queue behind them.
func TestFirstAttemptDoesNotWaitForOtherCalls(t *testing.T) {
	c := newClass("write", Budget{For: time.Minute, PerSecond: 1}, Options{MaxBackoff: time.Second}, func() {})
	c.note(&verdict{kind: bucket.ErrDenied, sick: true})
	for range 1000 {
		c.limiter.Reserve()
	}
	if err := c.do(t.Context(), "PutObject", 0, func(context.Context) error { return nil }); err != nil {
		t.Fatalf("a call behind 1000 others = %v, want nil", err)
	}
}
