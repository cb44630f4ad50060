package peer

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/security/certs"
)

// A connection of the old certificates is closed when their CA is retired, so no request may be on it.
func TestRequestsUseNewConnectionsAfterARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		dir, request := t.TempDir(), certs.Request{Name: "a", Brokers: []string{"a"}}
		ca, err := certs.NewAuthority(dir, time.Hour)
		check(err)
		check(ca.Issue(request, time.Hour))
		source, err := certs.Load(certs.Options{Dir: dir, Broker: "a", Logger: slog.New(slog.DiscardHandler)})
		check(err)
		go func() { _ = source.Run(t.Context()) }()
		d, key := NewDialer(DialOptions{Certs: source}), poolKey{"b", Call}
		first := d.pool(key)
		if time.Sleep(5500 * time.Millisecond); d.pool(key) != first {
			t.Error("the connections were replaced although the files are unchanged")
		}
		check(ca.Issue(request, time.Hour))
		if time.Sleep(5 * time.Second); d.pool(key) == first {
			t.Error("the connections of the old certificate are still in use")
		}
	})
}
