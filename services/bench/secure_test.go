package bench

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/loopback"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// guardedServer starts a server and returns a client. With tokens, the client has a token for one
// namespace, as an application has.
func guardedServer(b *testing.B, useTLS, useTokens bool) *sdk.Client {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	path := launcher.Binary(b)
	varve := func(args ...string) string {
		command := exec.CommandContext(b.Context(), path, args...)
		command.Stderr = b.Output()
		out, err := command.Output()
		check(err)
		return strings.TrimSpace(string(out))
	}
	address, err := loopback.Hold()
	check(err)
	dir, client, flags := b.TempDir(), sdk.Options{}, []string(nil)
	p := launcher.Single(path, address, filepath.Join(dir, "output"), "--data", filepath.Join(dir, "data"))
	p.AddFlags(slices.Concat(onDemand, roomy)...)
	if useTLS {
		varve("cert", "init", "--dir", dir, "--broker", "broker-1="+strings.Split(address, ":")[0])
		ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		check(err)
		client.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		client.TLS.RootCAs.AppendCertsFromPEM(ca)
		p.AddFlags("--certs-dir", dir)
		p.Options.TLS = client.TLS
		address, flags = "https://"+address, []string{"--ca", filepath.Join(dir, "ca.crt")}
	}
	root := filepath.Join(dir, "token")
	if useTokens {
		check(os.WriteFile(root, []byte(rand.Text()+rand.Text()), 0o600))
		p.AddFlags("--auth", "--root-token-file", root)
	}
	check(p.Up(b.Context()))
	b.Cleanup(p.Kill)
	if useTokens {
		flags = append(flags, "--server", address, "--token-file", root)
		client.Token = varve(append([]string{"token", "create", "bench", "--scope", "append,manage:bench"}, flags...)...)
	}
	c, err := sdk.Dial(address, client)
	check(err)
	b.Cleanup(func() { check(c.Close()) })
	return c
}

// compareWithPlaintext reports the throughput of four producers with records of 1 KiB, against
// that of a server without TLS and tokens.
func compareWithPlaintext(b *testing.B, subject *sdk.Client) {
	total := pairs.Size(256<<20, 1<<20)
	baseline := guardedServer(b, false, false)
	for range 5 { // Both logs reuse their files from then on.
		load(b, subject, total)
		load(b, baseline, total)
	}
	for b.Loop() {
		report(b, func() float64 { return load(b, subject, total) }, func() float64 { return load(b, baseline, total) })
	}
}

// BenchmarkTLSAppend measures the row tls-append: TLS and tokens.
func BenchmarkTLSAppend(b *testing.B) { compareWithPlaintext(b, guardedServer(b, true, true)) }
