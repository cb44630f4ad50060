//go:build web && system

package web

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// TestConsoleTypes checks the console's source against the types in its JSDoc comments.
func TestConsoleTypes(t *testing.T) {
	t.Parallel()
	p := newProject(t, "lint")
	command := p.node(t, nil, p.program("tsc"), "--noEmit", "--allowJs", "--checkJs", "--strict", "--skipLibCheck",
		"--target", "es2023", "--module", "esnext", "--moduleResolution", "bundler")
	command.Args = append(command.Args, sourceFiles(t, "services/internal/protocol/console/*.js")...)
	command.Dir = "../../.."
	run(t, command)
}

// TestConsolePages drives every page on a cluster with TLS and tokens. Each script has its own namespace.
func TestConsolePages(t *testing.T) {
	t.Parallel()
	p := newProject(t, "console")
	c := startCluster(t, clusterOptions{size: 3, secure: true, kafka: true, flags: []string{"--auto-create", "--snapshot-every=0", "--push-allow=127.0.0.1"}})
	run(t, p.node(t, c, "ready.js"))
	run(t, exec.CommandContext(t.Context(), varve, "stream", "create", "default/topic", "--server", c.brokers[0].URL, "--ca", c.caFile, "--token", c.token))
	joinKafkaGroup(t, c, "kafka-readers", "topic", "<img src=x onerror=alert(1)>")

	t.Run("namespace", func(t *testing.T) {
		for _, script := range []string{"streams", "records", "groups", "queues", "jobs", "feeds", "notices", "prefix", "tables", "access", "keyboard", "driver", "background"} {
			t.Run(script, func(t *testing.T) {
				t.Parallel()
				run(t, p.node(t, c, script+".test.js"))
			})
		}
	})
	// These scripts depend on the state of the whole cluster. The last one kills a broker.
	for _, script := range []string{"namespaces", "cluster", "layout", "failure"} {
		t.Run(script, func(t *testing.T) { run(t, p.node(t, c, script+".test.js")) })
	}
}

// TestConsoleIdleCluster drives the console on a cluster without tokens, whose streams hibernate.
func TestConsoleIdleCluster(t *testing.T) {
	t.Parallel()
	p := newProject(t, "console")
	c := startCluster(t, clusterOptions{size: 3, flags: []string{"--auto-create", "--snapshot-every=0", "--hibernate-after=3s"}})
	run(t, p.node(t, c, "ready.js"))
	run(t, p.node(t, c, "idle.test.js"))
}

// TestConsoleIdentityProvider signs the console and the command line in at a provider, which the script starts after the broker.
func TestConsoleIdentityProvider(t *testing.T) {
	t.Parallel()
	p, rules := newProject(t, "console"), filepath.Join(t.TempDir(), "rules.yaml")
	check(t, os.WriteFile(rules, []byte(`[{claims: {groups: platform}, scopes: [monitor]}, {claims: {email: "op*@example.com"}, scopes: ["read:shop"]}]`), 0o600))
	address, err := loopback.Hold()
	check(t, err)
	callback, err := loopback.Hold()
	check(t, err)
	issuer := "http://" + strings.Replace(address, "127.0.0.1", "localhost", 1) // For the browser, this is another site.
	c := startCluster(t, clusterOptions{size: 1, secure: true, flags: []string{"--oidc-issuer", issuer, "--oidc-client-id=varve", "--oidc-rules", rules}})
	run(t, p.node(t, c, "provider.test.js", issuer, "http://"+callback+"/callback", varve, c.caFile, t.TempDir()))
}
