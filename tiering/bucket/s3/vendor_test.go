//go:build minio

package s3

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
)

// hasHeader matches requests with a header whose name begins with prefix.
func hasHeader(prefix string) func(*http.Request) bool {
	return func(r *http.Request) bool {
		for name := range r.Header {
			if strings.HasPrefix(name, prefix) {
				return true
			}
		}
		return false
	}
}

func rewriteAcceptEncoding(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
	r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
	return false
}

func refuseCRC() step { return on(hasHeader("X-Amz-Checksum-"), -1, answer(400, "InvalidArgument")) }

// The proxy makes MinIO behave as other stores do. MinIO still verifies each signature.
func TestImitatedStores(t *testing.T) {
	checks := []string{"RoundTrip", "Ranges", "Missing", "IfAbsent", "BadChecksum", "BadBody", "ListOrder", "Delete"}
	hasOperationID := func(r *http.Request) bool { return r.URL.Query().Has("x-id") }
	partWithCRC := func(r *http.Request) bool { return query("PUT", "partNumber")(r) && hasHeader("X-Amz-Checksum-")(r) }
	for name, steps := range map[string][]step{
		"Google Cloud Storage": {
			rewriteAcceptEncoding,
			on(hasOperationID, -1, answer(400, "InvalidArgument")),
			on(query("POST", "delete"), -1, answer(501, "NotImplemented")),
		},
		"Backblaze B2":       {on(hasHeader("If-None-Match"), -1, answer(501, "NotImplemented")), refuseCRC()},
		"no CRC32C on parts": {on(partWithCRC, -1, answer(501, "NotImplemented"))},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProxy(t)
			p.script(steps...)
			b := p.open(t)
			large := payload(largeSize())
			if _, err := b.Put(t.Context(), "large", bucket.Bytes(large), ifAbsent); err != nil {
				t.Fatal(err)
			}
			if got, info, err := b.Load(t.Context(), "large", 12<<20); err != nil || !bytes.Equal(got, large) {
				t.Fatalf("load of an object that was put in parts: %+v, %v", info, err)
			}
			for _, c := range buckettest.Checks(buckettest.Options{Large: 1 << 20, FoldersUnchecked: true}) {
				if !slices.Contains(checks, c.Name) {
					continue
				}
				if err := c.Run(t.Context(), p.open(t)); err != nil {
					t.Errorf("%s: %v", c.Name, err)
				}
			}
		})
	}
}

func TestMissingFeaturesAreRemembered(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	// A rejection with another cause must not switch a feature off.
	p.script(on(method("PUT"), -1, answer(400, "InvalidRequest")))
	if _, err := b.Put(t.Context(), "x", bucket.Bytes(nil), ifAbsent); !errors.Is(err, bucket.ErrRefused) || b.dialect.lacks.Load() != 0 {
		t.Fatalf("put = %v and missing features = %b, want a refusal and none", err, b.dialect.lacks.Load())
	}
	for _, key := range []string{"first", "second"} {
		p.script(on(hasHeader("If-None-Match"), -1, answer(501, "NotImplemented")), refuseCRC())
		if _, err := b.Put(t.Context(), key, bucket.Bytes([]byte("x")), ifAbsent); err != nil {
			t.Fatal(err)
		}
	}
	if n := p.count("PUT"); n != 1 {
		t.Errorf("the second put took %d requests, want 1", n)
	}
}

func TestDamageInTransitIsFoundWithoutCRC32C(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	p.script(refuseCRC(), on(method("PUT"), -1, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			body[0] ^= 1
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		return false
	}))
	for _, size := range []int{1000, 7 << 20} {
		if _, err := b.Put(t.Context(), "x", bucket.Bytes(payload(size)), bucket.PutOptions{}); !errors.Is(err, bucket.ErrCorrupt) {
			t.Errorf("put of %d damaged bytes = %v, want ErrCorrupt", size, err)
		}
		if _, err := b.Head(t.Context(), "x"); !errors.Is(err, bucket.ErrNotExist) {
			t.Errorf("head after a damaged put of %d bytes = %v, want ErrNotExist", size, err)
		}
	}
}

// A store that does not return the CRC32C of a write may not have checked it.
func TestMD5IsSentUntilCRC32CIsConfirmed(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	var withMD5 atomic.Bool
	p.script(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		withMD5.Store(r.Header.Get("Content-Md5") != "")
		return false
	}, on(method("PUT"), 2, swallow))
	for i, want := range []bool{true, true, true, false} {
		if _, err := b.Put(t.Context(), "x", bucket.Bytes([]byte("x")), bucket.PutOptions{}); err != nil || withMD5.Load() != want {
			t.Fatalf("put %d = %v with Content-MD5 = %v, want nil and %v", i, err, withMD5.Load(), want)
		}
	}
}

func TestRetriesReuseTheMD5(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	p.script(on(method("PUT"), 3, answer(503, "SlowDown")))
	data := payload(1000)
	var passes atomic.Int32
	body := bucket.Again(int64(len(data)), func() io.Reader {
		passes.Add(1)
		return bytes.NewReader(data)
	})
	if _, err := b.Put(t.Context(), "x", body, bucket.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if got, want := int(passes.Load()), 2+p.count("PUT"); got != want {
		t.Errorf("%d passes over the body, want %d: one for each checksum and each request", got, want)
	}
}
