//go:build web && system

package web

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
	launcher "github.com/varve-io/varve/loadtest/cluster"
)

// startLimit bounds the start of a broker.
const startLimit = 3 * time.Minute

// varve is the path of the varve binary that the tests share.
var varve string

func TestMain(m *testing.M) {
	if address := os.Getenv(bareAddressVariable); address != "" {
		fmt.Fprintln(os.Stderr, serveBare(address))
		os.Exit(1)
	}
	if os.Getenv(goDriverVariable) != "" {
		driveGo()
		return
	}
	var err error
	if varve, err = server.TestBinary(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// clusterOptions describes a cluster to start.
type clusterOptions struct {
	size   int
	secure bool     // The brokers require TLS and tokens.
	kafka  bool     // The brokers also serve Kafka clients.
	flags  []string // Further flags for each broker.
}

// A cluster is a set of varve processes. They are killed when the test ends.
type cluster struct {
	brokers []*broker

	// These fields are set only in a secure cluster.
	token  string // The root token.
	caFile string
	tls    *tls.Config // Trusts the CA.
}

// A broker is one process of a cluster. Scripts see its exported fields.
type broker struct {
	Name string `json:"name"`
	URL  string `json:"url"`
	PID  int    `json:"pid"`
	// KeyHash is the SHA-256 of the public key in the broker's certificate, in base64.
	KeyHash string `json:"keyHash,omitempty"`

	process *launcher.Broker
}

func startCluster(t testing.TB, o clusterOptions) *cluster {
	t.Helper()
	c, dir := &cluster{}, t.TempDir()
	setting := launcher.Plain(varve, dir, o.size, append([]string{"--catalog-wait", startLimit.String()}, o.flags...)...)
	if o.kafka {
		setting.KafkaNamespace = "default"
	}
	processes := launcher.ForTest(t, setting)
	for i, p := range processes.Brokers {
		c.brokers = append(c.brokers, &broker{Name: launcher.Name(i), URL: "http://" + p.Options.Address, process: p})
	}
	if o.secure {
		c.secure(t, dir)
	}
	check(t, processes.Start(t.Context()))
	for _, b := range c.brokers {
		b.PID = b.process.PID()
	}
	return c
}

// secure creates certificates and a root token in dir, and configures the brokers to use them.
func (c *cluster) secure(t testing.TB, dir string) {
	t.Helper()
	certs, tokenFile := filepath.Join(dir, "certs"), filepath.Join(dir, "token")
	c.token, c.caFile = rand.Text()+rand.Text(), filepath.Join(certs, "ca.crt")
	check(t, os.WriteFile(tokenFile, []byte(c.token), 0o600))
	args := []string{"cert", "init", "--dir", certs}
	for _, b := range c.brokers {
		args = append(args, "--broker", b.Name+"=127.0.0.1")
	}
	run(t, exec.CommandContext(t.Context(), varve, args...))

	ca, err := os.ReadFile(c.caFile)
	check(t, err)
	c.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM(ca)
	for _, b := range c.brokers {
		own := filepath.Join(certs, b.Name)
		pair, err := tls.LoadX509KeyPair(filepath.Join(own, "tls.crt"), filepath.Join(own, "tls.key"))
		check(t, err)
		hash := sha256.Sum256(pair.Leaf.RawSubjectPublicKeyInfo)
		b.KeyHash = base64.StdEncoding.EncodeToString(hash[:])
		b.URL, b.process.Options.TLS = "https://"+b.process.Options.Address, c.tls
		b.process.AddFlags("--certs-dir", own, "--root-token-file", tokenFile)
	}
}

func freeAddress(t testing.TB) string {
	t.Helper()
	address, err := loopback.Hold()
	check(t, err)
	return address
}

// logFile returns the path for a log, whose end is printed if the test fails.
func logFile(t testing.TB, name string) string {
	path := filepath.Join(t.TempDir(), name+".log")
	t.Cleanup(func() {
		if text, _ := os.ReadFile(path); t.Failed() && len(text) > 0 {
			t.Logf("log of %s:\n%s", name, text[max(0, len(text)-4000):])
		}
	})
	return path
}

// run runs a command that must succeed.
func run(t testing.TB, command *exec.Cmd) {
	t.Helper()
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
