package etcdkv_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/varve-io/varve/meta/etcdkv"
)

func TestWebPagesCannotUseThePorts(t *testing.T) {
	urls, opt := free(t, 2), options(t.TempDir())
	opt.Name = "m"
	opt.Network = &etcdkv.Network{ListenClients: urls[0], ListenPeers: urls[1], Members: map[string]string{"m": urls[1]}}
	s, err := etcdkv.Open(t.Context(), opt)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	for _, c := range []struct {
		url, host, origin string
		want              int
	}{
		{urls[0] + "/version", "", "http://page.example", http.StatusOK}, // The page cannot read the response.
		{urls[0] + "/debug/vars", "page.example:2379", "", http.StatusMisdirectedRequest},
		{urls[1] + "/members", "", "", http.StatusOK},
		{urls[1] + "/members", "page.example:2380", "", http.StatusUnauthorized},
		{urls[1] + "/raft", "", "http://page.example", http.StatusUnauthorized},
	} {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url, nil)
		if r.Host, r.Close = c.host, true; c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		if c.host != "" {
			r.Header.Set("Accept-Language", "")
		}
		response, err := http.DefaultClient.Do(r)
		if err != nil || response.Body.Close() != nil {
			t.Fatal(errors.Join(errors.New(c.url), err))
		}
		if allowed := response.Header.Get("Access-Control-Allow-Origin"); response.StatusCode != c.want || allowed != "" {
			t.Errorf("%+v: status %d, allowed origin %q, want none", c, response.StatusCode, allowed)
		}
	}
}
