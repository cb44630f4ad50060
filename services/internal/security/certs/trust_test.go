package certs

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"
)

func TestRetiringACAClosesItsConnections(t *testing.T) {
	for _, retiredBy := range []string{"listener", "dialer"} {
		ca := authority(t, "listener", "dialer")
		sources := map[string]*Source{}
		for _, name := range []string{"listener", "dialer"} {
			sources[name] = load(t, Options{Dir: ca.dir, Broker: name})
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		l = Listen(l, sources["listener"].ServerConfig(), Drop)
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go func() {
					_, _ = io.Copy(conn, conn) // It ends with the connection.
					_ = conn.Close()
				}()
			}
		}()
		echoes := func(conn net.Conn) bool {
			_, _ = conn.Write([]byte{'?'}) // The read reports a failure.
			_, err := conn.Read(make([]byte, 1))
			return err == nil
		}
		dial := func() net.Conn {
			conn, err := sources["dialer"].Dial(t.Context(), new(net.Dialer).DialContext, "listener", l.Addr().String(), HTTP1)
			check(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			if !echoes(conn) {
				t.Fatal("a new connection does not work")
			}
			return conn
		}
		s, later := sources[retiredBy], time.Now().Add(500*time.Hour) // The certificates have expired by then.

		old := dial()
		check(t, ca.Rotate(time.Hour))
		_, err = ca.Renew(nil, time.Hour)
		check(t, err)
		for _, s := range sources {
			s.reload(s.broker)
		}
		renewed := dial()
		s.closeUntrusted(time.Now())
		if s.closeUntrusted(later); !echoes(old) {
			t.Errorf("%s: a connection was closed while its CA is trusted", retiredBy)
		}

		version := s.Version()
		check(t, ca.Retire())
		if s.reload(s.broker); s.Version() == version {
			t.Errorf("%s: the version did not change with the CAs", retiredBy)
		}
		runtime.GC()
		if s.closeUntrusted(later); !echoes(old) {
			t.Errorf("%s: a connection was closed without time for its requests", retiredBy)
		}
		s.closeUntrusted(later.Add(retireGrace))
		if o, r := echoes(old), echoes(renewed); o || !r {
			t.Errorf("%s: open under the retired CA = %v and under the new one = %v, want false and true", retiredBy, o, r)
		}
	}
}

// The directory of a broker holds its own files, and not those of the CA.
func TestNewAuthorityOverwritesNoCertificate(t *testing.T) {
	dir := t.TempDir()
	check(t, os.CopyFS(filepath.Join(dir, "a"), os.DirFS(filepath.Join(authority(t, "a").dir, "a"))))
	_, err := NewAuthority(dir, time.Hour)
	wantError(t, "a new CA beside a certificate", err, "already holds the certificate")
	load(t, Options{Dir: dir, Broker: "a"})
}
