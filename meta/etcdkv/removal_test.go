package etcdkv_test

import (
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestARefusalIsNotARemoval(t *testing.T) {
	r := &ring{T: t, urls: free(t, 4)}
	first := r.open(0, t.TempDir())
	if err := first.AddMember(t.Context(), r.urls[3]); err != nil {
		t.Fatal(err)
	}
	// The first member now keeps calling this address.
	listener, err := net.Listen("tcp", strings.TrimPrefix(r.urls[3], "http://"))
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan http.HandlerFunc)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodPost {
			http.Error(w, "gone", http.StatusGone)
			return
		}
		select {
		case answer := <-answers:
			answer(w, request)
		case <-t.Context().Done():
		}
	})}
	go func() { _ = server.Serve(listener) }()
	defer func() { _ = server.Close() }()

	for name, answer := range map[string]http.HandlerFunc{
		"a proxy": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "denied", http.StatusForbidden) },
		"another member": func(w http.ResponseWriter, request *http.Request) {
			w.Header().Set("X-Etcd-Cluster-ID", request.Header.Get("X-Etcd-Cluster-ID"))
			http.Error(w, "cannot process message to mismatch member", http.StatusForbidden)
		},
	} {
		for range 10 {
			select {
			case answers <- answer:
			case <-first.Failed():
				t.Fatalf("after a refusal by %s, the member failed: %v", name, first.Err())
			case <-time.After(time.Minute):
				t.Fatal("the member sends no messages")
			}
		}
	}
}
