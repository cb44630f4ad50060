package front

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// What is asked is passed on with the host that was signed, and told by what it stands for.
func TestRequestsAreTold(t *testing.T) {
	var host string
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { host = r.Host; io.WriteString(w, r.URL.Path) }))
	defer store.Close()
	f, err := New(store.URL, "b", "p")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, c := range []struct{ method, path, copied, verb, key string }{
		{"PUT", "/b/p/claims/1", "", "PUT", "claims/1"},
		{"PUT", "/b/p/x", "b/y", "COPY", "x"},
		{"GET", "/b/p/x", "", "GET", "x"},
		{"GET", "/b?list-type=2&prefix=p%2Fstreams%2F", "", "LIST", "streams/"},
		{"POST", "/b?delete", "", "DELETE", "/b"},
		{"DELETE", "/b/p/x", "", "DELETE", "x"},
		{"DELETE", "/b/p/x?uploadId=1", "", "ABORT", "x"},
	} {
		begin := time.Now()
		r, err := http.NewRequest(c.method, "http://"+f.address+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.copied != "" {
			r.Header.Set("X-Amz-Copy-Source", c.copied)
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		path, _, _ := strings.Cut(c.path, "?")
		if err != nil || string(body) != path || host != f.address {
			t.Errorf("%s %s: %q from host %s, %v", c.method, c.path, body, host, err)
		}
		got := f.Between(begin, time.Now())
		if len(got) != 1 || got[0].Verb != c.verb || got[0].Key != c.key || len(Only(got, c.verb, c.key)) != 1 {
			t.Errorf("%s %s is told as %+v", c.method, c.path, got)
		}
	}
}
