//go:build web && system

package web

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/infra/testkit/server"
)

// The configurations have only what a start without root needs. HAProxy's timeouts are those of Debian's file.
const (
	nginxConfig = `daemon off; master_process off; pid DIR/pid; events {}
http {
	access_log off;
	client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; uwsgi_temp_path DIR; scgi_temp_path DIR;
	upstream varve { server BROKER1; server BROKER2; server BROKER3; }
	server {
		listen PLAIN; listen SECURE ssl; ssl_certificate DIR/pair.pem; ssl_certificate_key DIR/pair.pem;
		location / { proxy_pass http://varve; }
	}
}
`
	haproxyConfig = `global
	maxconn 400
listen varve
	mode http
	timeout connect 5s
	timeout client 50s
	timeout server 50s
	bind PLAIN
	bind SECURE ssl crt DIR/pair.pem
	server b1 BROKER1
	server b2 BROKER2
	server b3 BROKER3
`
)

// proxies runs the SDKs and the command through real proxies, with and without TLS.
func (s installedSDKs) proxies(t *testing.T) {
	c, dir := startCluster(t, clusterOptions{size: 3, flags: []string{"--auto-create"}}), t.TempDir()
	run(t, commandIn(t, dir, "sh", "-ec", `"$0" cert init --broker p=127.0.0.1; cat certs/p/tls.crt certs/p/tls.key > pair.pem`, varve))
	for _, proxy := range []struct{ name, config, flags string }{{"nginx", nginxConfig, "-e stderr -c"}, {"haproxy", haproxyConfig, "-db -f"}} {
		plain, secure, file := freeAddress(t), freeAddress(t), filepath.Join(dir, proxy.name)
		values := []string{"DIR", dir, "PLAIN", plain, "SECURE", secure}
		for i, b := range c.brokers {
			values = append(values, fmt.Sprint("BROKER", i+1), b.process.Options.Address)
		}
		check(t, os.WriteFile(file, []byte(strings.NewReplacer(values...).Replace(proxy.config)), 0o600))
		process, err := server.Start(t.Context(), server.Options{
			Binary: find(t, "/usr/sbin/"+proxy.name), Args: append(strings.Fields(proxy.flags), file), Log: logFile(t, proxy.name), Address: secure,
			Serves: func(_ context.Context, address string) bool {
				conn, err := net.Dial("tcp", address)
				return err == nil && conn.Close() == nil
			},
		})
		check(t, err)
		t.Cleanup(process.Kill)
		for url, ca := range map[string]string{"http://" + plain: "", "https://" + secure: filepath.Join(dir, "certs", "ca.crt")} {
			t.Run(proxy.name+"-"+strings.Split(url, ":")[0], func(t *testing.T) {
				commandThroughProxy(t, url, ca)
				s.play(t, c, url, ca, true, map[string]func(*scene){"tour": tour})
			})
		}
	}
}

// tour uses each kind of call that waits or streams.
func tour(s *scene) {
	d := s.created(3)
	d.do(step{Op: "append", Value: "first", Key: "k"})
	other := s.driver().begin(step{Op: "read", Follow: true, Number: 301})
	other.next()
	d.do(step{Op: "produce", Number: 300})
	if got := len(withoutCursor(other.end("ok"))); got != 300 {
		s.Errorf("the follower got %d further records, want 300", got)
	}
	d.begin(step{Op: "append", Value: strings.Repeat("x", 1<<20+1)}).end("invalid_argument")
	s.awaitAll(other.begin(step{Op: "consume", Key: filepath.Base(s.stream), Number: 60}), nil, 301)
	s.awaitAll(d.begin(step{Op: "work"}), nil, 301)
	d.stream += "-table"
	d.do(step{Op: "table", Number: 1})
	d.do(step{Op: "add", Key: "n", Value: "1"}, "1")
	d.do(step{Op: "watch", Number: 2}, "n=1", "=")
}

func commandThroughProxy(t *testing.T, url, ca string) {
	command := func(args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), varve, append(args, "cli/"+path.Base(t.Name()), "--server", url, "--ca", ca)...)
	}
	run(t, command("stream", "create", "--shards", "3"))
	follower := startDriver(t, command("read", "--follow"))
	for _, ack := range []string{"quorum", "archive"} {
		writer := command("append", "--timeout", "2m", "--ack", ack)
		writer.Stdin = strings.NewReader(ack)
		run(t, writer)
		follower.expect(ack)
	}
}

// lossyProxy speaks HTTP/1.1, holds back each response until it is complete, and loses some after the broker has answered.
type lossyProxy struct{ every, answers, requests atomic.Int64 }

func (s *scene) useLossyProxy() *lossyProxy {
	p, c := new(lossyProxy), s.cluster
	s.servers = s.serveTLS(&httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: c.tls.Clone()},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.Header.Del("Upgrade")
			r.Out.URL.Scheme, r.Out.URL.Host = "https", c.brokers[p.requests.Add(1)%3].process.Options.Address
		},
		ModifyResponse: func(r *http.Response) error {
			body, err := io.ReadAll(r.Body)
			err = errors.Join(err, r.Body.Close())
			r.Body = io.NopCloser(bytes.NewReader(body))
			lossy := slices.Contains([]string{"Append", "Produce", "Read", "Fetch", "BatchKeys", "CreateStream"}, path.Base(r.Request.URL.Path))
			if every := p.every.Load(); lossy && r.StatusCode == http.StatusOK && every > 0 && p.answers.Add(1)%every == 0 {
				return errors.New("lost")
			}
			return err
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	return p
}

// serveTLS starts a server with a certificate that the drivers trust, and returns its URL.
func (s *scene) serveTLS(h http.Handler) string {
	front, c := httptest.NewUnstartedServer(h), s.cluster
	own := filepath.Join(filepath.Dir(c.caFile), c.brokers[0].Name)
	pair, err := tls.LoadX509KeyPair(filepath.Join(own, "tls.crt"), filepath.Join(own, "tls.key"))
	check(s, err)
	front.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	front.StartTLS()
	s.Cleanup(front.Close)
	return front.URL
}
