package sdk

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTheTokenGoesOnlyToBrokers(t *testing.T) {
	const token = "varve_tok_example"
	received := make(chan string, 10)
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { received <- r.Header.Get("Authorization") }))
	defer other.Close()
	redirecting := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer redirecting.Close()
	dial := func(seed string) *Client {
		c, err := Dial(seed, Options{Token: token})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	call := func(c *Client, base string) error {
		_, err := c.at(target{base: base}).brokers(t.Context(), noVersion)
		return err
	}
	plain := dial(other.URL)
	for _, c := range []struct {
		name, want string
		send       func() error
	}{
		{"a call", "Bearer " + token, func() error { return call(plain, other.URL) }},
		{"a redirect to another port", "", func() error { return call(dial(redirecting.URL), redirecting.URL) }},
		{"a probe", "", func() error { <-plain.at(target{base: other.URL}).probe().done; return nil }},
		{"the object store", "", func() error {
			r, err := plain.http.store.Get(other.URL)
			if err != nil {
				return err
			}
			return r.Body.Close()
		}},
	} {
		if err := c.send(); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got := <-received; got != c.want {
			t.Errorf("%s: Authorization = %q, want %q", c.name, got, c.want)
		}
	}
	if err := call(dial(strings.Replace(redirecting.URL, "http:", "https:", 1)), other.URL); err == nil || len(received) > 0 {
		t.Errorf("a client of https called a plain address: error = %v, requests = %d", err, len(received))
	}
	if _, err := Dial(other.URL, Options{Token: token + "\n"}); !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), token) {
		t.Errorf("dialing with a malformed token: error = %v, want an invalid argument without the token", err)
	}
}
