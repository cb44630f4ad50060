//go:build minio

package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/loopback"
)

// storeRefusal makes a store answer some requests with an error.
type storeRefusal struct {
	method, path string // "" matches all; path is a part of the request's
	status       int
	code         string
}

// refusingStore starts MinIO behind a proxy, and returns the proxy's endpoint and its rule.
func refusingStore(t *testing.T) (endpoint string, rule *atomic.Pointer[storeRefusal]) {
	m, err := minio.Start(t.Context(), minio.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Kill)
	if err := m.MakeBucket(t.Context(), "varve"); err != nil {
		t.Fatal(err)
	}
	setenv(t, append(m.Env(), "AWS_EC2_METADATA_DISABLED=true")...)
	target, err := url.Parse(m.Endpoint())
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(target)
	rule = new(atomic.Pointer[storeRefusal])
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := rule.Load()
		if x == nil || !strings.HasPrefix(r.Method, x.method) || !strings.Contains(r.URL.Path, x.path) {
			forward.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(x.status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", x.code)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL, rule
}

func TestStoreRefusalsEndCommandsWithAdvice(t *testing.T) {
	t.Parallel()
	t.Run("segments", func(t *testing.T) {
		t.Parallel()
		meetStoreRefusals(t, "0", "/streams/", "/manifests/")
	})
	t.Run("packs", func(t *testing.T) {
		t.Parallel()
		meetStoreRefusals(t, "8MiB", "/packs/", "/roots/")
	})
}

// meetStoreRefusals takes the folders of the objects that hold records, and of those that list them.
func meetStoreRefusals(t *testing.T, sharedBelow, records, lists string) {
	endpoint, rule := refusingStore(t)
	objects, dir := "s3://varve/p?endpoint="+endpoint, t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	s := newSingle(t, listen, "--data", filepath.Join(dir, "data"), "--objects", objects,
		"--auto-create", "--wal-budget", "64MiB", "--shared-below", sharedBelow)
	serve := s.Options.Args
	restore := []string{"restore", "--from", objects, "--data", filepath.Join(dir, "restored")}
	fsck, read := []string{"fsck", "--from", objects}, []string{"read", "logs/app", "--server", listen, "--from", "start"}
	fails := func(refusal storeRefusal, advice string, args []string) {
		t.Helper()
		rule.Store(&refusal)
		defer rule.Store(nil)
		if r := varve(t, "", "", args...); r.code == 0 || !strings.Contains(r.err, advice) {
			t.Errorf("varve %s with %+v: exit code %d and %q, want a failure with the advice %q", args[0], refusal, r.code, r.err, advice)
		}
	}

	fails(storeRefusal{"", "", 404, "NoSuchBucket"}, "make the bucket", serve)
	fails(storeRefusal{"", "", 301, "PermanentRedirect"}, "region", serve)
	fails(storeRefusal{"PUT", "", 403, "AccessDenied"}, "check the credentials", serve)

	// The same directory starts once the store accepts the request.
	s.up()
	good(t, listen, "one\n", "append", "logs/app", "--ack", "archive")
	s.stop()

	archived := storeRefusal{"GET", records, 403, "InvalidObjectState"}
	fails(archived, "restore the object", fsck)
	fails(storeRefusal{"", "", 403, "AccessDenied"}, "check the credentials", fsck)
	fails(storeRefusal{"GET", lists, 403, "InvalidObjectState"}, "restore the object", restore)
	good(t, "", "", restore...)

	// A restored stream is in the bucket alone.
	s.AddFlags("--data", restore[4])
	s.up()
	fails(storeRefusal{"GET", lists, 403, "InvalidObjectState"}, "restore the object", read)
	fails(archived, "restore the object", read)
	if got := good(t, listen, "", read...); got != "one\n" {
		t.Errorf("read after the object was restored = %q, want one record", got)
	}
}
