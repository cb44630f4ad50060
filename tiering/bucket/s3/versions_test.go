//go:build minio

package s3

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestKeepsOldVersions(t *testing.T) {
	state := func(s string) string { return "<VersioningConfiguration>" + s + "</VersioningConfiguration>" }
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   bool
		err    error
	}{
		{"never enabled", http.StatusOK, state(""), false, nil},
		{"enabled", http.StatusOK, state("<Status>Enabled</Status>"), true, nil},
		{"suspended", http.StatusOK, state("<Status>Suspended</Status>"), true, nil},
		{"unsupported", http.StatusNotImplemented, "<Error><Code>NotImplemented</Code></Error>", false, nil},
		{"not permitted", http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>", false, bucket.ErrDenied},
	} {
		t.Run(c.name, func(t *testing.T) {
			store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !r.URL.Query().Has("versioning") {
					t.Errorf("request %s, want one for the versioning state", r.URL)
				}
				w.WriteHeader(c.status)
				_, _ = fmt.Fprint(w, c.body)
			}))
			defer store.Close()
			b := openAt(t, "s3://versions?region=us-east-1&path-style=true&endpoint="+store.URL, testOptions())
			if got, err := b.KeepsOldVersions(t.Context()); got != c.want || !errors.Is(err, c.err) {
				t.Errorf("KeepsOldVersions() = %t, %v, want %t, %v", got, err, c.want, c.err)
			}
		})
	}
}
