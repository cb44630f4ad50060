package etcdkv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"

	"github.com/varve-io/varve/infra/testkit/middlebox"
)

func TestTheSenderOfACopyGivesUpOnlyOnSilence(t *testing.T) {
	const size, step = 1 << 20, 64 << 10
	for _, c := range []struct {
		name     string
		accepted int
		want     error
	}{
		{"slow", size, nil},
		{"silent", size / 2, errCopyStalled},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				listener := middlebox.Listen()
				receiver := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					for range c.accepted / step {
						time.Sleep(copySilence - time.Second)
						_, _ = io.CopyN(io.Discard, r.Body, step) // The sender reports a failure.
					}
					if c.accepted < size {
						<-ctx.Done()
						return
					}
					_, _ = io.Copy(io.Discard, r.Body)
					time.Sleep(answerTimeout - time.Second) // It syncs the copy.
				})}
				go func() { _ = receiver.Serve(listener) }()
				defer func() { _ = receiver.Close() }()

				sender := copySender{&http.Transport{DialContext: listener.Dial, DisableKeepAlives: true, ResponseHeaderTimeout: answerTimeout}}
				body := io.NopCloser(bytes.NewReader(make([]byte, size)))
				request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://member"+rafthttp.RaftSnapshotPrefix, body)
				if err != nil {
					t.Fatal(err)
				}
				response, err := sender.RoundTrip(request)
				if err == nil {
					_ = response.Body.Close()
				}
				if !errors.Is(err, c.want) {
					t.Errorf("error of the transfer = %v, want %v", err, c.want)
				}
			})
		})
	}
}
