package model

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
)

// pollOverHTTP continues from a shard's end as a client with a cache does, and then appends at that stale end.
func (r *run) pollOverHTTP() {
	s := r.pick(isUnfenced)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	r.say("poll shard %d of %s over HTTP", number, s.name)
	time.Sleep(time.Until(r.deletedAt[s.name].Add(staleReads)))
	path := fmt.Sprint(s.name, "?shard=", number)
	head, _ := r.web(http.MethodHead, path, nil, "", http.StatusOK)
	end, tail, tag := head.Header.Get("Stream-Next-Offset"), sh.tail(), ""
	for range 2 {
		r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
		var got string
		for offset, done := end, false; !done; {
			response, body := r.web(http.MethodGet, path+"&offset="+offset+oneOf(r, "", "&live=long-poll"), nil, "", http.StatusOK, http.StatusNoContent)
			got, offset, done = got+string(body), response.Header.Get("Stream-Next-Offset"), response.Header.Get("Stream-Up-To-Date") == "true"
		}
		want := strings.Join(sh.records[tail:], "")
		if got != want {
			fail("a poll of %s gets %q, want %q", s.name, got, want)
		}
		cached, _ := r.web(http.MethodGet, path+"&offset="+end, http.Header{"If-None-Match": {tag}}, "", http.StatusOK, http.StatusNotModified)
		if cached.StatusCode == http.StatusNotModified && cached.Header.Get("Stream-Up-To-Date") == "true" {
			fail("a cached response of %s is still up to date after an append", s.name)
		}
		tag = cached.Header.Get("ETag")
	}
	r.checkEvents(path+"&live=sse&format=records&offset="+end, sh.records[tail:])
	header := http.Header{"Content-Type": {"application/octet-stream"}, "Varve-Expected-Offset": {end}}
	r.web(http.MethodPost, path, header, "late", http.StatusPreconditionFailed)
}

var valuePattern = regexp.MustCompile(marker + `\d+`)

// checkEvents follows a shard with server-sent events until it is told that it is up to date.
func (r *run) checkEvents(path string, want []string) {
	r.retry("SSE", func(ctx context.Context, b broker) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, b.URL+"/v1/stream/"+path, nil)
		must(err)
		response, err := b.HTTP1.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		var got []string
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			got = append(got, valuePattern.FindAllString(lines.Text(), -1)...)
			if strings.Contains(lines.Text(), `"upToDate":true`) {
				if !slices.Equal(got, want) {
					fail("the events of %s have %v, want %v", path, got, want)
				}
				return nil
			}
		}
		return fmt.Errorf("%s: %w", response.Status, io.ErrUnexpectedEOF)
	})
}
