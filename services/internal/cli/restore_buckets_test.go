//go:build unix

package cli

import (
	"io"
	"testing"
)

func TestRestoreComparesBucketsAndNotTheirSpelling(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:9000")
	for _, c := range []struct {
		objects, into string
		ok            bool
	}{
		{"s3://prod/varve/?region=eu-west-1", "", true},
		{"s3://prod/varve?endpoint=http://LOCALHOST:9000/", "", true},
		{"s3://prod/varve?endpoint=http://127.0.0.1:9001", "", false},
		{"s3://prod/varve2", "", false},
		{"s3://prod/varve2", "s3://prod/varve2", true},
		{"", "s3://prod/varve/drill", false},
		{"", "s3://prod", false},
	} {
		if err := checkRestoreBuckets(io.Discard, "s3://prod/varve", c.objects, c.into); (err == nil) != c.ok {
			t.Errorf("--objects %q --into %q: got %v, want accepted = %t", c.objects, c.into, err, c.ok)
		}
	}
}
