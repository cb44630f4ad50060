package push

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/middlebox"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

func TestSilentIdleConnectionsCostOneAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var box middlebox.Box
		listener := middlebox.Listen()
		server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })}
		go func() { _ = server.Serve(listener) }()
		defer time.Sleep(time.Minute)
		defer func() { _ = server.Close() }()
		s := New(nil, Options{Allow: allowing(t, "127.0.0.1:81"), Dial: box.Before(listener.Dial), Places: 64})
		defer s.Stop(0)
		call := func() result {
			j := &job{message: newMessage(queue.Ref{}, &queue.Delivery{}), receipt: queue.Receipt{Attempt: 1}}
			return s.call(t.Context(), &queue.Push{URL: "http://127.0.0.1:81", Secret: NewSecret(), TimeoutMillis: 5000}, j)
		}
		var filling sync.WaitGroup
		for range 8 {
			filling.Go(func() { call() })
		}
		filling.Wait()
		box.Forget()
		if how := call(); how.Action != queue.Nack {
			t.Errorf("result on a silent connection = %+v, want a failure", how)
		}
		if how := call(); how.Action != queue.Ack {
			t.Errorf("result of the next call = %+v, want a success", how)
		}
	})
}
