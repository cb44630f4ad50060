//go:build system

package secure

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// site is a cluster of three with a CA and a root token.
type site struct {
	*testing.T
	*cluster.Cluster
	dir, certs, token string
	base              [][]string // each broker's arguments without those of TLS
}

func must[T any](t testing.TB, do func() (T, error)) T {
	t.Helper()
	v, err := do()
	check(t, err)
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newSite creates the certificates. No broker runs yet.
func newSite(t *testing.T) *site {
	s := &site{T: t, dir: t.TempDir(), token: rand.Text() + rand.Text()}
	s.certs = filepath.Join(s.dir, "certs")
	check(t, os.WriteFile(filepath.Join(s.dir, "token"), []byte(s.token), 0o600))
	setting := cluster.Plain(cluster.Binary(t), s.dir, 3, "--auto-create")
	setting.Defaults, setting.Fsync = false, "commit" // With small segments, the load is also archived.
	s.Cluster = cluster.ForTest(t, setting)
	args := []string{"init"}
	for i, b := range s.Brokers {
		s.base = append(s.base, b.Options.Args)
		args = append(args, "--broker", cluster.Name(i)+"="+strings.Split(b.Options.Address, ":")[0])
	}
	s.cert(args...)
	return s
}

// startSecure starts a cluster that requires TLS and, unless the flags say otherwise, tokens.
func startSecure(t *testing.T, flags ...string) *site {
	s := newSite(t)
	for i := range s.Brokers {
		s.configure(i, flags...)
	}
	check(t, s.Start(t.Context()))
	return s
}

// configure gives a broker's next start its certificates, the root token and further flags.
func (s *site) configure(i int, flags ...string) {
	o := &s.Brokers[i].Options
	o.Args = slices.Concat(s.base[i], []string{"--certs-dir", s.certsOf(i)}, flags)
	if !slices.Contains(flags, "--auth=off") {
		o.Args = append(o.Args, "--root-token-file", filepath.Join(s.dir, "token"))
	}
	o.TLS = &tls.Config{InsecureSkipVerify: true} // for the health check only
}

func (s *site) certsOf(i int) string { return filepath.Join(s.certs, cluster.Name(i)) }

// flag returns the value of one of a broker's flags.
func (s *site) flag(i int, name string) string { return s.base[i][slices.Index(s.base[i], name)+1] }

func (s *site) log(i int) string {
	text, _ := os.ReadFile(s.Brokers[i].Options.Log) // A broker that never ran has none.
	return string(text)
}

func (s *site) varve(args ...string) string {
	s.Helper()
	out, err := exec.CommandContext(s.Context(), cluster.Binary(s.T), args...).CombinedOutput()
	if err != nil {
		s.Fatalf("varve %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (s *site) cert(args ...string) {
	s.Helper()
	s.varve(slices.Concat([]string{"cert"}, args, []string{"--dir", s.certs})...)
}

// credentials returns the flags of a client command.
func (s *site) credentials() []string {
	return []string{"--server", s.Servers, "--ca", filepath.Join(s.certs, "ca.crt"), "--token-file", filepath.Join(s.dir, "token")}
}

// trust returns a client's configuration with the CAs that the CA's directory has now.
func (s *site) trust() *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(must(s, func() ([]byte, error) { return os.ReadFile(filepath.Join(s.certs, "ca.crt")) }))
	return &tls.Config{RootCAs: pool}
}

func (s *site) dial(scheme string, o sdk.Options) *sdk.Client {
	o.MaxBackoff = 500 * time.Millisecond
	c := must(s, func() (*sdk.Client, error) { return sdk.Dial(scheme+strings.ReplaceAll(s.Servers, ",", ","+scheme), o) })
	s.Cleanup(func() { _ = c.Close() }) // A load has checked each of its records.
	return c
}

func (s *site) secureClient() *sdk.Client {
	return s.dial("https://", sdk.Options{TLS: s.trust(), Token: s.token})
}

// await polls until a condition holds.
func (s *site) await(what string, holds func() bool) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 2*cluster.Patience)
	defer cancel()
	for !holds() {
		if s.Failed() || cluster.Sleep(ctx, 50*time.Millisecond) != nil {
			s.Fatalf("gave up waiting until %s", what)
		}
	}
}

// metric returns the value of a broker's series.
func (s *site) metric(i int, series string) float64 {
	s.Helper()
	request := must(s, func() (*http.Request, error) {
		return http.NewRequestWithContext(s.Context(), http.MethodGet, "https://"+s.Brokers[i].Options.Address+"/metrics", nil)
	})
	request.Header.Set("Authorization", "Bearer "+s.token)
	response, err := (&http.Transport{TLSClientConfig: s.trust(), DisableKeepAlives: true}).RoundTrip(request)
	check(s, err)
	defer func() { _ = response.Body.Close() }()
	for line := range strings.Lines(string(must(s, func() ([]byte, error) { return io.ReadAll(response.Body) }))) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), series+" "); ok {
			return must(s, func() (float64, error) { return strconv.ParseFloat(value, 64) })
		}
	}
	s.Fatalf("%s has no metric %s (%s)", cluster.Name(i), series, response.Status)
	return 0
}

// restart restarts one broker as an operator would: the next step waits until every shard is
// healthy again, and here also until the loads have made progress.
func (s *site) restart(i int, loads ...*load) {
	s.Helper()
	check(s, s.Brokers[i].Stop())
	s.progress(loads...)
	s.Brokers[i].Start()
	check(s, s.Serving(s.Context()))
	s.await("all shards are healthy", func() bool {
		h, err := loads[0].client.ClusterHealth(s.Context())
		return err == nil && h.GetUnderReplicatedShards()+h.GetOfflineShards() == 0
	})
	s.progress(loads...)
}

// progress waits until every part of the loads has done more work.
func (s *site) progress(loads ...*load) {
	s.Helper()
	for _, l := range loads {
		read, calls := l.read.Load(), l.calls.Load()
		s.await("the load on "+l.stream.Name+" makes progress", func() bool { return l.read.Load() > read+30 && l.calls.Load() > calls+1 })
	}
}
