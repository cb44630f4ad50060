//go:build kafka && system

package kafka

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// startSecureCluster starts up to three brokers with TLS and tokens.
func startSecureCluster(t *testing.T, size int) *cluster {
	t.Helper()
	dir := t.TempDir()
	certs, tokenFile := filepath.Join(dir, "certs"), filepath.Join(dir, "root-token")
	output(t, exec.CommandContext(bounded(t), varve, "cert", "init", "--dir", certs,
		"--broker", "broker-1=127.0.0.1", "--broker", "broker-2=127.0.0.1", "--broker", "broker-3=127.0.0.1"))
	root := &login{CA: filepath.Join(certs, "ca.crt"), Mechanism: "PLAIN", User: "any", Token: generateToken(t), roots: x509.NewCertPool()}
	check(t, os.WriteFile(tokenFile, []byte(root.Token), 0o600))
	ca, err := os.ReadFile(root.CA)
	check(t, err)
	root.roots.AppendCertsFromPEM(ca)
	return startCluster(t, size, root, "--certs-dir", certs, "--root-token-file", tokenFile)
}

func generateToken(t *testing.T) string {
	return strings.TrimSpace(string(output(t, exec.CommandContext(bounded(t), varve, "token", "generate"))))
}

// TestLogin uses TLS with each SASL mechanism. A token works until it is revoked, and the refusal
// of a wrong or revoked token reaches the application with the broker's reason.
func TestLogin(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 3)
	const sha256, sha512 = "SCRAM-SHA-256", "SCRAM-SHA-512"
	scram := map[string][]string{"Java": {sha512}, "librdkafka": {sha256}, "franz-go": {sha256, sha512}}
	withEach(t, allClients, c, func(t *testing.T, name string, d driver) {
		for _, mechanism := range append([]string{"PLAIN", "OAUTHBEARER"}, scram[name]...) {
			name := strings.ToLower(fmt.Sprintf("%s-%s", name, mechanism))
			as := func(token string) driver {
				l := *c.root
				l.Mechanism, l.User, l.Token = mechanism, name, token
				return d.as(l)
			}
			refused := func(token string) error {
				_, err := as(token)(bounded(t), request{Op: "topics"})
				return wantError(mechanism, err, "the token is")
			}
			issued, err := c.sdk.CreateToken(bounded(t), name, []string{"read,append,consume,manage:" + stream(name)}, 0)
			check(t, err)
			user := as(issued.GetSecret())
			m := create(t, c, user, name, 3)
			m.produce(t, user, "none")
			readAll(t, user, name, m.name, m.records)
			check(t, equal("topics that the token sees", user.do(t, request{Op: "topics"}).Names, []string{m.name}))

			check(t, refused(generateToken(t)))
			_, err = c.sdk.RevokeToken(bounded(t), name)
			check(t, err)
			eventually(t, func() error { return refused(issued.GetSecret()) })
		}
	})
}

func TestSCRAMAfterARestore(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t, 1)
	issued, err := c.sdk.CreateToken(bounded(t), "app", []string{"read,manage:default"}, 0)
	check(t, err)
	l := *c.root
	l.Mechanism, l.User, l.Token = "SCRAM-SHA-512", "app", issued.GetSecret()
	create(t, c, franzDriver(t, c.bootstrap).as(l), "t", 1)
	c.restore(t, c.snapshot(t))
	_, err = c.sdk.EnableToken(bounded(t), "app", false)
	check(t, err)
	check(t, equal("topics", franzDriver(t, c.bootstrap).as(l).do(t, request{Op: "topics"}).Names, []string{"t"}))
}
