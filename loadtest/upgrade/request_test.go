package main

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestARequestIsRepeatedWhileTheServerIsUnavailable(t *testing.T) {
	var calls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	if err := (cli{servers: server.Listener.Addr().String()}).answers(t.Context(), "GET /", http.StatusOK); err != nil {
		t.Error(err)
	}
}
