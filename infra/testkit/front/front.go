package front

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// Front is a proxy.
type Front struct {
	address        string
	bucket, prefix string
	server         *http.Server
	ended          chan struct{}

	mu      sync.Mutex
	log     []Request
	trouble Trouble
}

// Trouble is what a front does to requests. The zero value is none.
type Trouble struct {
	Delay   time.Duration // before each is passed on
	Rate    int64         // bytes a second in each direction of each connection; 0 is no limit
	Failing float64       // the share, 0 to 1, that is answered with 503 instead
	Refuse  string        // uploads of segments whose key contains it are answered with 400
	Omit    string        // listings leave out the keys that contain it

	Deny bool // All requests are answered with 403.
}

// Request is one that was asked. Its verb is the HTTP method, or what that stands for: COPY;
// LIST; DELETE, of any number of objects; ABORT, of an upload in parts.
type Request struct {
	At   time.Time
	Verb string
	Key  string // below the prefix; of LIST the prefix asked for
}

// New listens before an object store. Keys are told below a prefix of a bucket.
func New(target, bucket, prefix string) (*Front, error) {
	to, err := url.Parse(target)
	if err != nil {
		return nil, err
	}
	address, err := loopback.Hold()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("stand before the object store: %w", err)
	}
	f := &Front{address: address, bucket: bucket, prefix: prefix, ended: make(chan struct{})}
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.Out.Host = r.In.Host // it is signed
		},
		Transport:      &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true},
		BufferPool:     &bufferPool{},
		ModifyResponse: f.omit,
		ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	f.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.note(r)
		if f.passes(w, r) {
			forward.ServeHTTP(f.limit(w, r), r)
		}
	})}
	go func() {
		defer close(f.ended)
		_ = f.server.Serve(l) // until Close
	}()
	return f, nil
}

// Close ends every connection.
func (f *Front) Close() error {
	err := f.server.Close()
	<-f.ended
	return err
}

// Disturb sets what happens to requests from now on.
func (f *Front) Disturb(t Trouble) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.trouble = t
}

// passes lets a request suffer, and reports whether it goes on to the store.
func (f *Front) passes(w http.ResponseWriter, r *http.Request) bool {
	f.mu.Lock()
	t := f.trouble
	f.mu.Unlock()
	select {
	case <-time.After(t.Delay):
	case <-r.Context().Done():
	}
	if t.Deny {
		http.Error(w, "<Error><Code>AccessDenied</Code><Message>This refusal was asked for.</Message></Error>", http.StatusForbidden)
		return false
	}
	if t.Refuse != "" && r.Method == http.MethodPut && strings.Contains(r.URL.Path, t.Refuse) && strings.HasSuffix(r.URL.Path, ".seg") {
		http.Error(w, "<Error><Code>InvalidRequest</Code><Message>This refusal was asked for.</Message></Error>", http.StatusBadRequest)
		return false
	}
	if rand.Float64() >= t.Failing {
		return true
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	fmt.Fprint(w, "<Error><Code>SlowDown</Code><Message>This failure was asked for.</Message></Error>")
	return false
}

// note logs a request.
func (f *Front) note(r *http.Request) {
	q, verb, key := r.URL.Query(), r.Method, strings.TrimPrefix(r.URL.Path, "/"+f.bucket+"/")
	switch {
	case verb == http.MethodPost && q.Has("delete"):
		verb, key = "DELETE", cmp.Or(onlyKey(r), key)
	case verb == http.MethodDelete && q.Has("uploadId"):
		verb = "ABORT"
	case verb == http.MethodPut && r.Header.Get("X-Amz-Copy-Source") != "":
		verb = "COPY"
	case verb == http.MethodGet && (q.Has("list-type") || q.Has("uploads")):
		verb, key = "LIST", q.Get("prefix")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, Request{time.Now(), verb, strings.TrimPrefix(key, f.prefix+"/")})
}

// onlyKey returns the key of a request that deletes a list of one object, or "". The body can be read again.
func onlyKey(r *http.Request) string {
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var list struct {
		Keys []string `xml:"Object>Key"`
	}
	if err != nil || xml.Unmarshal(body, &list) != nil || len(list.Keys) != 1 {
		return ""
	}
	return list.Keys[0]
}

// Between lists what was asked from one moment on until another.
func (f *Front) Between(from, to time.Time) (all []Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.log {
		if !r.At.Before(from) && r.At.Before(to) {
			all = append(all, r)
		}
	}
	return all
}

// Only keeps the requests of a verb below a folder.
func Only(all []Request, verb, folder string) (some []Request) {
	for _, r := range all {
		if r.Verb == verb && strings.HasPrefix(r.Key, folder) {
			some = append(some, r)
		}
	}
	return some
}

// Before is the URL of a bucket, as varve is told it, with the front before it.
func (f *Front) Before(objects string) (string, error) {
	u, err := url.Parse(objects)
	if err != nil {
		return "", err
	}
	q := u.Query()
	q.Set("endpoint", "http://"+f.address)
	u.RawQuery = q.Encode()
	return u.String(), nil
}
