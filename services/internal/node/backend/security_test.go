package backend

import (
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// The catalog moves to TLS and back one member at a time. Meanwhile a broker without a member
// connects, a member joins, and a recovery is refused because the others run.
func TestCatalogWithTLS(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hold := func() string {
		address, err := loopback.Hold()
		check(err)
		return "http://" + address
	}
	dir := t.TempDir()
	ca, err := certs.NewAuthority(filepath.Join(dir, "certs"), time.Hour)
	check(err)
	plain, strict := run.TLS{}, run.TLS{Dir: filepath.Join(dir, "certs")}
	permissive := run.TLS{Dir: strict.Dir, Permissive: true}
	members, configs, running := map[string]string{}, map[string]*run.Config{}, map[string]*Backend{}
	for _, name := range []string{"a", "b", "c", "client"} {
		check(ca.Issue(certs.Request{Name: name, Brokers: []string{name}, Hosts: []string{strings.Split(hold()[len("http://"):], ":")[0]}}, time.Hour))
		configs[name] = &run.Config{Broker: name, Data: filepath.Join(dir, name), Catalog: run.Catalog{Members: members, Listen: hold()}}
	}
	configs["client"].Catalog = run.Catalog{Endpoints: []string{configs["a"].Catalog.Listen}}
	prepare := func(name string, mode run.TLS) *Backend {
		if b := running[name]; b != nil {
			check(b.Close())
		}
		configs[name].TLS = mode
		b := New(Options{Config: configs[name], Logger: slog.New(slog.DiscardHandler)})
		t.Cleanup(func() { _ = b.Close() })
		running[name] = b
		return b
	}
	start := func(name string, mode run.TLS) {
		t.Helper()
		b := prepare(name, mode)
		check(b.OpenKV(t.Context()))
		_, err := b.KV.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte(name)}}})
		check(err)
	}
	wantMembers := func(asked, scheme string, n int) {
		t.Helper()
		all, err := running[asked].Etcd.Members(t.Context())
		check(err)
		for _, m := range all {
			if !strings.HasPrefix(m.Peer, scheme) || m.Trouble != "" || len(all) != n {
				t.Errorf("member %+v of %d, want one of %d healthy members at %s", m, len(all), n, scheme)
			}
		}
	}

	members["a"], members["b"] = hold(), hold()
	var starting sync.WaitGroup
	for name := range members {
		b := prepare(name, plain)
		starting.Go(func() {
			if err := b.OpenKV(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	if starting.Wait(); t.Failed() {
		return
	}
	for _, header := range [][2]string{{"Origin", "http://example.com"}, {"User-Agent", "Mozilla/5.0"}} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, members["a"]+"/members", nil)
		check(err)
		request.Header.Set(header[0], header[1])
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		check(err)
		if check(response.Body.Close()); response.StatusCode != http.StatusUnauthorized {
			t.Errorf("a browser's request with %s: %s, want 401", header[0], response.Status)
		}
	}
	start("client", permissive) // The members have no TLS yet.
	start("a", permissive)
	start("b", permissive)
	start("a", strict)
	start("b", strict)
	start("client", strict)
	wantMembers("client", "https://", 2)

	members["c"] = hold()
	check(running["client"].Etcd.AddMember(t.Context(), members["c"]))
	configs["c"].Catalog.Join = true
	// etcd reads the files of a new member by itself, so those are saved as Windows PowerShell would.
	for _, name := range []string{certs.CertFile, certs.KeyFile, certs.CAFile} {
		path := filepath.Join(strict.Dir, "c", name)
		text, err := os.ReadFile(path)
		check(err)
		text, err = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)
		check(err)
		check(os.WriteFile(path, text, 0o600))
	}
	start("c", strict)
	if _, err := os.Stat(filepath.Join(dir, "c", decodedCertsDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("looking for the decoded key after the start: %v, want that it is gone", err)
	}
	wantMembers("c", "https://", 3)

	check(running["c"].Close())
	if err := etcdkv.GoAlone(t.Context(), filepath.Join(dir, "c", "catalog")); !errors.Is(err, meta.ErrInvalid) {
		t.Fatalf("recovery from one member while the others run with TLS: %v, want a refusal", err)
	}
	for _, mode := range []run.TLS{permissive, plain} {
		for _, name := range []string{"c", "b", "a"} {
			start(name, mode)
		}
	}
	wantMembers("a", "http://", 3)
}
