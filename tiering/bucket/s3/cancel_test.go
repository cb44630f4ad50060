package s3

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// The slower of two requests for the same bytes is cancelled, which must not throttle other reads.
func TestRequestCancelledBeforeItsResponseIsNoOutage(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	defer server.Close()
	client := s3.New(s3.Options{BaseEndpoint: &server.URL, Region: "test", UsePathStyle: true, Credentials: aws.AnonymousCredentials{}, Retryer: aws.NopRetryer{}})
	_, err := client.GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")})
	if v := classify(err); v.sick || !v.own || !v.sent {
		t.Errorf("verdict = %+v, want a request that was sent and says nothing about the store", *v)
	}
}
