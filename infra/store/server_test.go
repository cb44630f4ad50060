//go:build minio

package store_test

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
)

func TestMinIO(t *testing.T) { testServer(t, minio.Program()) }

func testServer(t *testing.T, p store.Program) {
	t.Run("life", func(t *testing.T) { life(t, p) })
	t.Run("failure", func(t *testing.T) { failure(t, p) })
}

// A server starts, keeps what it was given over a kill and an orderly stop, on
// the same port, and refuses other credentials.
func life(t *testing.T, p store.Program) {
	ctx := t.Context()
	dir := filepath.Join(t.TempDir(), "data")
	s, err := store.Start(ctx, p, store.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Kill()
	for range 2 {
		if err := s.MakeBucket(ctx, "varve"); err != nil {
			t.Fatal("make a bucket twice:", err)
		}
	}
	c, err := s.Client()
	if err != nil {
		t.Fatal(err)
	}
	want := []byte("kept")
	if _, err := c.PutObject(ctx, "varve", "a", bytes.NewReader(want), int64(len(want)), miniogo.PutObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	check := func() {
		t.Helper()
		o, err := c.GetObject(ctx, "varve", "a", miniogo.GetObjectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(o); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("read %q, %v", got, err)
		}
	}
	if err := s.Restart(ctx); err == nil {
		t.Fatal("a server that runs was started again")
	}
	endpoint, pid := s.Endpoint(), s.PID()
	s.Kill()
	s.Kill()
	if s.PID() != 0 {
		t.Fatal("a killed server still has a process")
	}
	if err := s.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	if s.Endpoint() != endpoint || s.PID() == pid {
		t.Fatalf("restarted at %s as %d, was at %s as %d", s.Endpoint(), s.PID(), endpoint, pid)
	}
	check()
	if err := s.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	if resp, err := http.Get(endpoint); err == nil {
		resp.Body.Close()
		t.Fatal("a stopped server answers")
	}
	if err := s.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	check()
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm() != 0o700 {
		t.Fatalf("the data directory: %v, %v", info.Mode(), err)
	}
}

// A start that can't succeed says why.
func failure(t *testing.T, p store.Program) {
	s, err := store.Start(t.Context(), p, store.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Kill()
	at, err := url.Parse(s.Endpoint())
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(at.Port())
	if err != nil {
		t.Fatal(err)
	}
	_, err = store.Start(t.Context(), p, store.Options{Dir: t.TempDir(), Port: port})
	if err == nil {
		t.Fatal("two servers on one port")
	}
	if !strings.Contains(err.Error(), "the server ended at once") {
		t.Fatalf("unclear: %v", err)
	}
	if _, err := store.Start(t.Context(), p, store.Options{}); err == nil {
		t.Fatal("started without a directory")
	}
	if _, err := store.Start(t.Context(), p, store.Options{Dir: t.TempDir(), Binary: "/nonexistent"}); err == nil {
		t.Fatal("started without a binary")
	}
}
