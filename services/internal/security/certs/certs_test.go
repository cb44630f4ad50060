package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/varve-io/varve/infra/testkit/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: error = %v, want %q", what, err, text)
	}
}

func authority(t *testing.T, brokers ...string) *Authority {
	t.Helper()
	a, err := NewAuthority(t.TempDir(), 1000*time.Hour)
	check(t, err)
	for _, name := range brokers {
		r, err := ParseRequest(name + "=localhost")
		check(t, err)
		check(t, a.Issue(r, 100*time.Hour))
	}
	return a
}

func load(t *testing.T, o Options) *Source {
	t.Helper()
	s, err := Load(o)
	check(t, err)
	return s
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	check(t, err)
	return text
}

func TestFilesWithAByteOrderMarkAreRead(t *testing.T) {
	for _, form := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		a := authority(t, "a")
		for _, name := range []string{CAFile, caKeyFile, "a/" + CAFile, "a/" + CertFile, "a/" + KeyFile} {
			text, err := form.NewEncoder().Bytes(read(t, a.dir, name))
			check(t, err)
			check(t, os.WriteFile(filepath.Join(a.dir, name), text, 0o600))
		}
		_, err := OpenAuthority(a.dir)
		wantError(t, fmt.Sprint("the CA in ", form), err, "")
		_, err = Load(Options{Dir: filepath.Join(a.dir, "a"), Broker: "a"})
		wantError(t, fmt.Sprint("the broker's files in ", form), err, "")
	}
}

func TestLoadRefusesUnusableFiles(t *testing.T) {
	a, other := authority(t, "a", "b"), authority(t, "a")
	key, keyText, err := newKey()
	check(t, err)
	issue := func(change func(*x509.Certificate)) map[string][]byte {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: "a"}, NotAfter: time.Now().Add(time.Hour), URIs: []*url.URL{brokerURI("a")}}
		change(template)
		c, err := sign(template, a.signer, key.Public(), a.key)
		check(t, err)
		return map[string][]byte{CertFile: encode(c), KeyFile: keyText}
	}
	ca, cert := read(t, a.dir, CAFile), read(t, a.dir, "a", CertFile)
	for _, c := range []struct {
		name  string
		files map[string][]byte
		want  string
	}{
		{"no stated usage", issue(func(*x509.Certificate) {}), ""},
		{"any broker", issue(func(c *x509.Certificate) { c.URIs[0] = brokerURI("*") }), ""},
		{"two CAs with comments", map[string][]byte{CAFile: []byte("# old\n" + string(read(t, other.dir, CAFile)) + "# new\n" + string(ca))}, ""},
		{"a longer name", issue(func(c *x509.Certificate) { c.URIs[0] = brokerURI("ab") }), "is for broker ab, not for a"},
		{"only a common name", issue(func(c *x509.Certificate) { c.URIs = nil }), "names no broker"},
		{"only for servers", issue(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }), "client authentication"},
		{"expired", issue(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }), "expired"},
		{"not valid yet", issue(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }), "clock"},
		{"another key", map[string][]byte{KeyFile: keyText}, "is not the key of"},
		{"another CA", map[string][]byte{CAFile: read(t, other.dir, CAFile)}, "must be issued by a CA in"},
		{"an empty CA file", map[string][]byte{CAFile: nil}, "holds no certificate"},
		{"half of a second CA", map[string][]byte{CAFile: []byte(string(ca) + string(ca[:200]))}, "incomplete"},
		{"half of a chain", map[string][]byte{CertFile: []byte(string(cert) + "-----BE")}, "incomplete"},
	} {
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS(filepath.Join(a.dir, "a"))))
		for name, text := range c.files {
			check(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
		}
		_, err := Load(Options{Dir: dir, Broker: "a"})
		wantError(t, c.name, err, c.want)
	}
}

func TestIntermediateCA(t *testing.T) {
	root := authority(t)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(9 * time.Hour), IsCA: true, BasicConstraintsValid: true}
	top, err := sign(template, template, root.key.Public(), root.key)
	check(t, err)
	a := authority(t)
	template.Subject.CommonName, template.NotAfter = "intermediate", time.Now().Add(time.Hour)
	a.signer, err = sign(template, top, a.key.Public(), root.key)
	check(t, err)
	a.trusted = []*x509.Certificate{top}
	check(t, a.Issue(Request{Name: "a", Brokers: []string{"a"}}, time.Minute))
	check(t, writeFile(filepath.Join(a.dir, "a", CertFile), append(read(t, a.dir, "a", CertFile), encode(a.signer)...), 0o600))
	s := load(t, Options{Dir: a.dir, Broker: "a"})
	if _, err := call(t, s, "a", serve(t, s, Drop)); err != nil {
		t.Error(err)
	}
	if got := s.Expiries()[1].At; !got.Equal(a.signer.NotAfter) {
		t.Errorf("the CA expires at %v, want the intermediate's %v", got, a.signer.NotAfter)
	}
}

// Kubernetes replaces the files of a Secret by changing one symbolic link.
func TestReloadFollowsLinksAndKeepsTheLastGoodFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, dir := authority(t, "a"), t.TempDir()
		publish := func(version string, key []byte) {
			check(t, os.CopyFS(filepath.Join(dir, version), os.DirFS(filepath.Join(a.dir, "a"))))
			if key != nil {
				check(t, os.WriteFile(filepath.Join(dir, version, KeyFile), key, 0o600))
			}
			check(t, os.Symlink(version, filepath.Join(dir, "..next")))
			check(t, os.Rename(filepath.Join(dir, "..next"), filepath.Join(dir, "..data")))
			time.Sleep(5 * reloadEvery)
			synctest.Wait()
		}
		publish("..1", nil)
		for _, name := range []string{CAFile, CertFile, KeyFile} {
			check(t, os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
		}
		log, err := os.Create(filepath.Join(a.dir, "log")) // Unlike a buffer, a file can be read while it is written.
		check(t, err)
		defer func() { check(t, log.Close()) }()
		s := load(t, Options{
			Dir: dir, Broker: "a", Cert: filepath.Join(dir, CertFile), Key: filepath.Join(dir, KeyFile), Logger: slog.New(slog.NewTextHandler(log, nil)),
		})
		check(t, prometheus.NewPedanticRegistry().Register(s))
		go func() { _ = s.Run(t.Context()) }()
		first, oldKey := s.ClientFacing(), read(t, dir, KeyFile)

		_, err = a.Renew(nil, 500*time.Hour)
		check(t, err)
		publish("..2", oldKey)
		logged := string(read(t, a.dir, "log"))
		if !s.ClientFacing().Equal(first) || strings.Count(logged, "cannot reload") != 2 || !strings.Contains(logged, "expires soon") {
			t.Errorf("want the old certificate, and one report for each of the two mismatched pairs; log:\n%s", logged)
		}
		publish("..3", nil)
		for _, e := range s.Expiries() {
			if !e.At.After(first.NotAfter) {
				t.Errorf("certificate %s expires at %v after the reload, want later than %v", e.Certificate, e.At, first.NotAfter)
			}
		}
	})
}

// serve answers each connection with what the source knows of its caller.
func serve(t *testing.T, s *Source, plaintext Plaintext) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l = Listen(l, s.ServerConfig(), plaintext)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer func() { _ = conn.Close() }()
				if _, err := conn.Read(make([]byte, 1)); err != nil {
					return
				}
				answer := "refused"
				if s.Admit(CallerOf(conn), "a") == nil {
					answer = "admitted as a"
				}
				_, _ = io.WriteString(conn, answer)
			}()
		}
	}()
	return l.Addr().String()
}

func ask(conn net.Conn, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_, _ = conn.Write([]byte{'?'}) // The read reports a failure.
	answer, err := io.ReadAll(conn)
	return string(answer), err
}

func call(t *testing.T, from *Source, to, address string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return ask(from.Dial(ctx, new(net.Dialer).DialContext, to, address, HTTP1))
}

func TestHandshakeChecksNames(t *testing.T) {
	ca, public := authority(t, "a", "b", "c", "*"), authority(t, "web")
	broker := func(name string) *Source { return load(t, Options{Dir: ca.dir, Broker: name}) }
	address := serve(t, load(t, Options{
		Dir: ca.dir, Broker: "b", Cert: filepath.Join(public.dir, "web", CertFile), Key: filepath.Join(public.dir, "web", KeyFile),
	}), Explain)
	for _, c := range []struct {
		name, to     string
		from         *Source
		want, failed string
	}{
		{"a calls b", "b", broker("a"), "admitted as a", ""},
		{"c cannot act as a", "b", broker("c"), "refused", ""},
		{"a certificate for any broker", "b", load(t, Options{Dir: filepath.Join(ca.dir, sharedName), Broker: "z"}), "admitted as a", ""},
		{"b cannot answer for c", "c", broker("a"), "", "is for broker b, not for c"},
		{"a wrong certificate is no reason for plaintext", "c", load(t, Options{Dir: ca.dir, Broker: "a", Permissive: true}), "", "not for c"},
		{"another CA", "b", load(t, Options{Dir: authority(t, "a").dir, Broker: "a"}), "", "unknown authority"},
	} {
		got, err := call(t, c.from, c.to, address)
		if wantError(t, c.name, err, c.failed); got != c.want {
			t.Errorf("%s: answer = %q, want %q", c.name, got, c.want)
		}
	}
	// A client is shown the public certificate, and is not asked for its own.
	config := &tls.Config{ServerName: "localhost", RootCAs: poolOf(public.trusted), Certificates: []tls.Certificate{broker("a").clientFacing().pair}}
	if got, err := ask(tls.Dial("tcp", address, config)); got != "refused" {
		t.Errorf("a client: answer = %q (%v), want refused", got, err)
	}
}

func TestSilentConnectionsHoldUpNoOne(t *testing.T) {
	s := load(t, Options{Dir: authority(t, "a").dir, Broker: "a", Permissive: true})
	for _, mode := range []Plaintext{Explain, Serve} {
		address := serve(t, s, mode)
		for range 2 * maxUndecided {
			conn, err := net.Dial("tcp", address)
			check(t, err)
			t.Cleanup(func() { _ = conn.Close() })
		}
		if got, err := call(t, s, "a", address); got != "admitted as a" {
			t.Errorf("mode %d with TLS: answer = %q (%v), want admitted", mode, got, err)
		}
		if mode == Serve {
			if got, err := ask(net.Dial("tcp", address)); got != "admitted as a" {
				t.Errorf("plaintext: answer = %q (%v), want admitted", got, err)
			}
		}
	}
}
