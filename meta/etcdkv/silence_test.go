package etcdkv_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/middlebox"
	"github.com/varve-io/varve/meta/etcdkv"
)

func TestAClientsWatchOutlastsASilentConnection(t *testing.T) {
	t.Parallel()
	urls := free(t, 2)
	member := openTogether(t, urls, t.TempDir())[0]
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	var box middlebox.Box
	pass := func(from, to net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far, err := box.Before(new(net.Dialer).DialContext)(t.Context(), "tcp", strings.TrimPrefix(urls[0], "http://"))
			if err != nil {
				_ = near.Close()
				continue
			}
			go pass(near, far)
			go pass(far, near)
		}
	}()
	client, err := etcdkv.Connect(t.Context(), etcdkv.ConnectOptions{Endpoints: []string{"http://" + listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	watch := client.Watch(t.Context(), "k", 1)
	defer watch.Close()
	expect := func(value string) {
		store(t, member, value)
		if changes := <-watch.C(); len(changes.Events) != 1 || string(changes.Events[0].KV.Value) != value {
			t.Fatalf("the watch delivered %+v (%v), want the value %q", changes, watch.Err(), value)
		}
	}
	expect("before")
	box.Forget()
	expect("after")
}
