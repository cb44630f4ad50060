package server_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

func TestOtherProtocolsShareTheLog(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		a.want(201, "PUT s", `[ {"a": "],"} , [1,2] ]`, asJSON)
		if got, want := w.Read(w.shard("s"), 0), []string{`{"a": "],"}`, "[1,2]"}; !slices.Equal(got, want) {
			t.Errorf("records = %q, want %q", got, want)
		}
		before := a.want(200, "HEAD s", "").next()
		_, err := a.node.API.Records.Append(t.Context(), w.root, recordapi.AppendRequest{Stream: api.StreamRef{Name: "s"}, Records: []batch.Record{
			{Key: []byte{0xff}, Value: []byte("not JSON"), Headers: []batch.Header{{Key: "h", Value: []byte("v")}}, Time: 1000}, {Time: 1000},
		}})
		check(t, err)
		a.wantBody("s?offset="+before, `["not JSON",null]`)
		got := regexp.MustCompile(`"appendTime":"2000-[^"]+"`).ReplaceAllString(a.want(200, "GET s?format=records&offset="+before, "").body, "T")
		want := `[{"shard":0,"offset":2,"keyBase64":"/w==","value":"not JSON","headers":[{"key":"h","value":"v"}],"createTime":"1970-01-01T00:00:01Z",T},` +
			`{"shard":0,"offset":3,"createTime":"1970-01-01T00:00:01Z",T}]`
		if got != want {
			t.Errorf("format=records shows\n%s, want\n%s", got, want)
		}
	})
}

func TestAStreamOfSeveralShards(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		_, err := a.node.API.Streams.Create(t.Context(), w.root, streamapi.CreateStreamRequest{Name: "s", Shards: 2})
		check(t, err)
		a.want(400, "POST s", "x", asText)
		a.want(400, "GET s", "")
		a.want(400, "GET s?shard=2", "")
		a.want(400, "DELETE s?shard=1", "")
		shard := batch.ShardOf([]byte("k"), 2)
		target, other := fmt.Sprint("s?shard=", shard), fmt.Sprint("s?shard=", 1-shard)
		a.want(204, "POST s", "[1]", asJSON, "Varve-Key: k")
		next := a.want(204, "POST "+target, "x", asText).next()
		if r := a.wantBody(target, "[1]x"); r.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("a stream without a type reads as %s, want bytes", r.Get("Content-Type"))
		}
		a.wantBody(other, "")
		a.want(400, "GET "+other+"&offset="+next, "")
	})
}

func TestConditionalAppends(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		start := a.want(201, "PUT s", "", asText).next()
		next := a.want(204, "POST s", "a", asText, "Varve-Expected-Offset: "+start).next()
		if got := a.want(412, "POST s", "b", asText, "Varve-Expected-Offset: "+start).next(); got != next {
			t.Errorf("a failed condition named the offset %s, want %s", got, next)
		}
		_, err := a.node.API.Records.Fence(t.Context(), w.root, recordapi.FenceRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "s"}}, Token: "new"})
		check(t, err)
		a.want(412, "POST s", "c", asText, "Varve-Fence-Token: old")
		a.want(204, "POST s", "d", asText, "Varve-Fence-Token: new")
		a.wantBody("s", "ad")
	})
}

func TestAnAppendCreatesItsStreamWhereTheNamespaceAllowsIt(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		_, err := a.node.Catalog.Namespaces().Create(t.Context(), "auto", catalog.NamespaceConfig{CreateOnAppend: true}, "")
		check(t, err)
		a.want(404, "POST s", "1", asJSON)
		a.want(400, "POST auto/s", "{", asJSON)
		a.want(400, "POST auto/s", "[]", asJSON)
		a.want(404, "POST auto/s", "", "Stream-Closed: true")
		a.want(404, "GET auto/s", "")
		a.want(204, "POST auto/s", "[1,2]", asJSON)
		a.wantBody("auto/s", "[1,2]")
		a.want(204, "DELETE auto/s", "")
		a.want(204, "POST auto/s", "text", asText)
		a.wantBody("auto/s", "text")
	})
}

func TestARepeatedPutCompletesACreation(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world, a *front) {
		sum := sha256.Sum256([]byte("content")) // The first request created the stream, and then its broker failed.
		_, err := a.node.API.Streams.Create(t.Context(), w.root, streamapi.CreateStreamRequest{Name: "s", ContentType: "text/plain", RequestID: fmt.Sprintf("http-%x-true-ID", sum[:12])})
		check(t, err)
		a.want(200, "PUT s", "other", asText)
		for range 2 {
			a.want(200, "PUT s", "content", asText, "Stream-Closed: true")
			a.wantBody("s", "content")
		}
		a.want(409, "PUT s", "", asText)

		a.want(413, "PUT large", strings.Repeat("x", batch.MaxRecord+1), asText)
		a.want(404, "HEAD large", "")
	})
}

func TestBadRequestsAreRefusedWithAReason(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, _ *world, a *front) {
		a.want(201, "PUT s", "", asJSON)
		for _, c := range []struct {
			status                        int
			request, body, header, reason string
		}{
			{400, "PUT fork", "", "Stream-Forked-From: /v1/stream/s", "forks are not supported"},
			{501, "PUT __ds/subscriptions/x", "{}", asJSON, "subscriptions are not supported"},
			{405, "PATCH s", "", asJSON, "use PUT"},
			{400, "PUT a%20b", "", asJSON, "name"},
			{400, "PUT t", "", "Content-Type: json", "application/json"},
			{400, "PUT t", "", "Stream-TTL: 9007199254740991", "seconds"},
			{400, "GET s?live=yes", "", asJSON, "long-poll or sse"},
			{400, "GET s?format=xml", "", asJSON, "use records"},
			{400, "POST s", "1", "Varve-Ack: none", "quorum or archive"},
			{415, "POST s", "1", "Content-Encoding: gzip", "without compression"},
			{400, "POST s", "\"\xff\"", asJSON, "UTF-8"},
			{413, "POST s", "[" + strings.Repeat("0,", batch.MaxCount) + "0]", asJSON, "elements"},
			{413, "POST s", strings.Repeat("1", batch.MaxBatch+1), asJSON, "split"},
		} {
			if r := a.want(c.status, c.request, c.body, c.header); !strings.Contains(r.body, c.reason) {
				t.Errorf("%s with %s: the error is %q, want it to mention %q", c.request, c.header, r.body, c.reason)
			}
		}
		for size, want := range map[int]int{100_000: 204, batch.MaxBatch + 1: 413} { // These bodies have no stated length.
			body := io.MultiReader(strings.NewReader(strings.Repeat("1", size)))
			response, err := a.client.Post("http://"+a.node.Address+"/v1/stream/s", "application/json", body)
			check(t, err)
			if check(t, response.Body.Close()); response.StatusCode != want {
				t.Errorf("a chunked body of %d bytes got status %d, want %d", size, response.StatusCode, want)
			}
		}
		a.wantBody("s", "["+strings.Repeat("1", 100_000)+"]")
		a.want(404, "HEAD fork", "")
		synctest.Wait()
		if held := a.node.Edge.Memory().Load(); held != 0 {
			t.Errorf("finished requests hold %d bytes of the pool", held)
		}
	})
}
