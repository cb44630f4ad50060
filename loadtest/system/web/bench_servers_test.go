//go:build web && system

package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/server"
)

// bareAddressVariable makes the test binary run [serveBare] instead of tests.
const bareAddressVariable = "VARVE_WEB_BARE_ADDRESS"

// requestLimit bounds every wait of a benchmark for a server.
const requestLimit = 2 * time.Minute

// A contender is a server under a benchmark. Each runs in a process of its own.
type contender struct {
	name    string
	address string
	admin   string // The address of Varve's metrics and profiles.
	bare    bool   // It stores nothing and knows no offsets.
}

// startVarve starts one broker with its default settings and a directory as its bucket.
func startVarve(b *testing.B) contender {
	admin := freeAddress(b)
	c := startCluster(b, clusterOptions{size: 1, flags: []string{"--admin-listen", admin}})
	address := c.brokers[0].process.Options.Address
	run(b, exec.CommandContext(b.Context(), varve, "namespace", "create", "default", "--server", address))
	b.Logf("Varve's profiles are at http://%s/debug/pprof/", admin)
	return contender{name: "Varve", address: address, admin: admin}
}

// startBare starts a handler that only reads the body and answers.
func startBare(b *testing.B) contender {
	self, err := os.Executable()
	check(b, err)
	c := contender{name: "bare handler", address: freeAddress(b), bare: true}
	c.start(b, server.Options{Binary: self, Env: []string{bareAddressVariable + "=" + c.address}})
	return c
}

func serveBare(address string) error {
	return http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n, err := io.Copy(io.Discard, r.Body); err != nil || n != recordSize {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}))
}

// startReference starts the protocol's reference server on a directory.
func startReference(b *testing.B, dir string) contender {
	c := contender{name: "reference server on disk", address: freeAddress(b)}
	host, port, err := net.SplitHostPort(c.address)
	check(b, err)
	script := filepath.Join(newProject(b, "reference").dir, "server.js")
	c.start(b, server.Options{Binary: find(b, "node"), Args: []string{script, host, port, dir}})
	return c
}

func (c contender) start(b *testing.B, o server.Options) {
	o.Address, o.Log, o.Ready = c.address, logFile(b, c.name), startLimit
	o.Serves = func(ctx context.Context, address string) bool {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return err == nil && conn.Close() == nil
	}
	p, err := server.Start(b.Context(), o)
	check(b, err)
	b.Cleanup(p.Kill)
}

// streamPath returns the path of a benchmark's stream.
func streamPath(stream int) string { return "/v1/stream/bench-" + strconv.Itoa(stream) }

// createStreams creates the streams from 0 to count-1.
func (c contender) createStreams(b *testing.B, count int) {
	for stream := range count {
		fetch(b, http.MethodPut, c.address+streamPath(stream), http.StatusCreated)
	}
}

// readStream returns all bytes of a stream.
func (c contender) readStream(b *testing.B, stream int) (all []byte) {
	for offset := "-1"; ; {
		header, body := fetch(b, http.MethodGet, c.address+streamPath(stream)+"?offset="+offset, http.StatusOK)
		all, offset = append(all, body...), header.Get("Stream-Next-Offset")
		if header.Get("Stream-Up-To-Date") == "true" {
			return all
		}
		if len(body) == 0 {
			b.Fatalf("%s: a read of stream %d is empty, but not up to date", c.name, stream)
		}
	}
}

// metric returns the value of one of Varve's metrics without labels.
func (c contender) metric(b *testing.B, name string) float64 {
	_, text := fetch(b, http.MethodGet, c.admin+"/metrics", http.StatusOK)
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			check(b, err)
			return n
		}
	}
	b.Fatalf("%s has no metric %s", c.name, name)
	return 0
}

// fetch makes a request that is not timed. The target is a URL without its scheme.
func fetch(b *testing.B, method, target string, status int) (http.Header, []byte) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), requestLimit)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+target, nil)
	check(b, err)
	request.Header.Set("Content-Type", recordType)
	request.Close = true // The reference server closes idle connections, which would race with their reuse.
	response, err := http.DefaultClient.Do(request)
	check(b, err)
	defer func() { _ = response.Body.Close() }()
	check(b, expectStatus(response, status))
	body, err := io.ReadAll(response.Body)
	check(b, err)
	return response.Header, body
}

func expectStatus(r *http.Response, want int) error {
	if r.StatusCode == want {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(r.Body, 1000)) // The status is the error, with or without a text.
	return fmt.Errorf("status %d, want %d: %s", r.StatusCode, want, text)
}
