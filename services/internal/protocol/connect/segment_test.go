package connect_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

const perSegment = 15 // records

// past fills a stream with segments of 900 KiB and some records behind them, and returns how
// many records it has.
func (w *world) past(name string, segments int) (records int) {
	w.t.Helper()
	w.make(name, 1)
	for range segments {
		r := &varvev1.AppendRequest{Stream: name, Ack: varvev1.Ack_ACK_ARCHIVE}
		for range perSegment {
			r.Records = append(r.Records, &varvev1.Record{Value: fmt.Appendf(nil, "%d %s", records, strings.Repeat("v", 60<<10))})
			records++
		}
		if _, err := w.streams.Append(w.Context(), r); err != nil {
			w.t.Fatal(err)
		}
	}
	for range 3 {
		w.put(name, fmt.Sprint(records, " last"))
		records++
	}
	return records
}

// ownSegments keeps the appends of [world.past] out of shared objects, which clients cannot download.
const ownSegments = "--shared-below=256KiB"

// unmerged makes the segments of [world.past] too large to be merged, so that each is one range.
func unmerged() []string { return []string{ownSegments, "--segment-size=4MiB"} }

// whole reads a stream with the SDK, and wants every record once.
func (w *world) whole(name string, records int, o ...sdk.ReadOption) {
	w.t.Helper()
	c, err := sdk.Dial(w.url, sdk.Options{DialContext: w.dial})
	if err != nil {
		w.t.Fatal(err)
	}
	defer c.Close()
	next := 0
	for r, err := range c.Read(w.Context(), name, append(o, sdk.FromStart())...) {
		if err != nil || r.Offset != uint64(next) || !strings.HasPrefix(string(r.Value), fmt.Sprint(next, " ")) {
			w.t.Fatalf("record %d, want %d: %.20q, %v", r.Offset, next, r.Value, err)
		}
		next++
	}
	if next != records {
		w.t.Errorf("%d records, of %d", next, records)
	}
}

// direct is how many segments clients were given by plain HTTP.
func (w *world) direct() int {
	w.t.Helper()
	return int(w.Scrape()[`varve_rpc_seconds_count{procedure="/streams/"}`])
}

// A store that can't sign URLs: the server gives its blocks as they are stored.
//
// Rows: C2
func TestC2_LongReadsFetchFromTheServer(t *testing.T) {
	store, err := dir.Open(t.Context(), "dir://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	w := start(t, settings{flags: unmerged(), bucket: store})
	records := w.past("a/b", 12)
	w.whole("a/b", records, sdk.Relayed())
	if n := w.direct(); n != 0 {
		t.Errorf("%d ranges were fetched by a read that was to be relayed", n)
	}
	w.whole("a/b", records)
	if n := w.direct(); n < 4 {
		t.Errorf("%d ranges were fetched", n)
	}
	w.whole("a/b", records, sdk.Reuse())
}

// Whatever goes wrong with ranges, a read goes on in a session, and repeats and skips
// nothing.
//
// Rows: C2, T5
func TestC2_DirectReadsFallBack(t *testing.T) {
	w := start(t, settings{flags: unmerged(), uncached: true})
	records := w.past("a/b", 16)
	refuse := func(status int) func(http.ResponseWriter) {
		return func(rw http.ResponseWriter) { rw.WriteHeader(status) }
	}
	handler := w.handler()
	for name, answer := range map[string]func(http.ResponseWriter){
		"gone": refuse(http.StatusNotFound), "refused": refuse(http.StatusForbidden), "all of it": refuse(http.StatusOK),
		"nonsense": func(rw http.ResponseWriter) {
			rw.WriteHeader(http.StatusPartialContent)
			_, _ = rw.Write(make([]byte, 1<<20+100))
		},
		"cut short": func(rw http.ResponseWriter) {
			rw.Header().Set("Content-Length", fmt.Sprint(1<<20))
			rw.WriteHeader(http.StatusPartialContent)
			_, _ = rw.Write(make([]byte, 1000))
			panic(http.ErrAbortHandler)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var seen, spoilt atomic.Int64
			w.setHandler(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, "/streams/") {
					if seen.Add(1) == 3 {
						spoilt.Add(1)
						answer(rw)
						return
					}
				}
				handler.ServeHTTP(rw, r)
			}))
			w.whole("a/b", records)
			if spoilt.Load() == 0 {
				t.Error("nothing went wrong")
			}
		})
	}
}

// located returns what a client is told of a stream's records.
func (w *world) located(name string, from uint64) *varvev1.LocateSegmentsResponse {
	w.t.Helper()
	out, err := w.streams.LocateSegments(w.Context(), &varvev1.LocateSegmentsRequest{Stream: name, Offset: from})
	if err != nil {
		w.t.Fatal(err)
	}
	return out
}

// jailer lets nobody read one namespace.
type jailer string

func (j jailer) Authorize(_ context.Context, _ access.Principal, want access.Action) error {
	if want.Namespace == string(j) && want.Verb == access.Read {
		return meta.Errorf(meta.ErrDenied, "nobody reads %s", j)
	}
	return nil
}

// Rows: C6, N13, T3. Blocks are given by the right to read their stream, as long as they can
// be read, and nothing else of the bucket is given at all.
func TestC6_SegmentsAreNotGuessed(t *testing.T) {
	w := start(t, settings{flags: unmerged(), api: node.APIOptions{Authorizer: jailer("secret")}})
	w.past("a/b", 2)
	w.past("secret/b", 1)
	found := w.located("a/b", 0)
	span := found.GetSpans()[0]
	length := uint64(0)
	for _, b := range span.GetBlocks() {
		length += uint64(b.GetLength())
	}
	whole := fmt.Sprintf("bytes=%d-%d", span.GetFirstByte(), span.GetFirstByte()+length-1)
	get := func(path, ranges string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(w.Context(), http.MethodGet, w.url+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ranges != "" {
			r.Header.Set("Range", ranges)
		}
		out, err := w.http1.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer out.Body.Close()
		b, err := io.ReadAll(out.Body)
		if err != nil {
			t.Fatal(err)
		}
		return out.StatusCode, string(b)
	}
	if code, body := get(span.GetUrl(), whole); code != http.StatusPartialContent || uint64(len(body)) != length {
		t.Fatalf("%d with %d bytes, want %d", code, len(body), length)
	}
	folder, file := span.GetUrl()[:strings.LastIndex(span.GetUrl(), "/")], span.GetUrl()[strings.LastIndex(span.GetUrl(), "/"):]
	stray := strings.Replace(w.Keys("streams/secret/")[0], "streams/secret/", "/streams/a/", 1)
	for _, c := range []struct {
		name, path, ranges string
		code               int
		says               string
	}{
		{"no range", span.GetUrl(), "", 400, "want whole blocks"},
		{"an open range", span.GetUrl(), "bytes=0-", 400, "want whole blocks"},
		{"two ranges", span.GetUrl(), whole + ",0-1", 400, "want whole blocks"},
		{"backwards", span.GetUrl(), "bytes=9-1", 400, "want whole blocks"},
		{"all there could be", span.GetUrl(), "bytes=0-9223372036854775807", 400, "not whole blocks"},
		{"the header of the segment", span.GetUrl(), "bytes=0-15", 400, "not whole blocks"},
		{"a part of a block", span.GetUrl(), fmt.Sprintf("bytes=%d-%d", span.GetFirstByte(), span.GetFirstByte()+10), 400, "not whole blocks"},
		{"another object of the folder", folder + "/x.seg", whole, 400, "not a valid segment key"},
		{"a manifest", "/streams/../manifests/a/b/x.json", whole, 404, ""},
		{"a way out", "/streams/a/b/..%2f..%2f..%2fclaims%2fx", whole, 400, "not under the prefix of a shard"},
		{"another stream's key", stray, whole, 404, ""},
		{"a segment that nothing names", folder + strings.Replace(file, file[len(file)-8:len(file)-4], "0000", 1), whole, 404, "not a readable segment"},
	} {
		if code, body := get(c.path, c.ranges); code != c.code || !strings.Contains(body, c.says) {
			t.Errorf("%s: %d %.200q", c.name, code, body)
		}
	}
	other := "/" + w.Keys("streams/secret/")[0]
	if code, body := get(other, whole); code != http.StatusForbidden {
		t.Errorf("another's segment: %d %.100q", code, body)
	}
	// What was trimmed, and what was deleted, is given no more, also before the bucket knows.
	away := w.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1})
	if _, err := w.streams.Trim(w.Context(), &varvev1.TrimRequest{Stream: "a/b", Before: perSegment}); err != nil {
		t.Fatal(err)
	}
	if code, body := get(span.GetUrl(), whole); code != http.StatusNotFound {
		t.Errorf("a trimmed segment: %d %.100q", code, body)
	}
	away()
	w.archive("a/b", "makes a manifest without it")
	if code, body := get(span.GetUrl(), whole); code != http.StatusNotFound {
		t.Errorf("a trimmed segment that is listed no more: %d %.100q", code, body)
	}
	if len(w.located("a/b", 0).GetSpans()) > 0 {
		t.Error("trimmed records are located")
	}
	span = w.located("a/b", perSegment).GetSpans()[0]
	if _, err := w.catalog.DeleteStream(w.Context(), &varvev1.DeleteStreamRequest{Stream: "a/b"}); err != nil {
		t.Fatal(err)
	}
	w.past("a/b", 1)
	if code, body := get(span.GetUrl(), whole); code != http.StatusNotFound {
		t.Errorf("a segment of the deleted stream: %d %.100q", code, body)
	}
}

// nowhere signs URLs of a store that clients can't reach.
type nowhere struct{}

func (nowhere) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "http://127.0.0.1:1/" + key, nil
}

// Rows: T11. Where the store can't be reached from a client, the server gives the blocks.
func TestT11_TheStoreIsOutOfReach(t *testing.T) {
	w := start(t, settings{flags: unmerged(), signer: nowhere{}})
	w.whole("a/b", w.past("a/b", 48))
	if w.direct() < 4 {
		t.Errorf("%d ranges came from the server", w.direct())
	}
}
