//go:build deploy && system

package deploy_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/conda"
)

// The unchanged compose file runs with docker-compose, on podman's Docker API.
func TestComposeClusterSurvivesTheLossOfABroker(t *testing.T) {
	t.Parallel()
	p, dir := podman(t, `varve-\w+-1|unrelated`), t.TempDir()
	command{"cp"}.run(t, "infra/deploy/compose/compose.yaml", "infra/deploy/compose/setup.sh", dir)
	const socket = "unix:///run/docker-api.sock"
	p.background(t, "system", "service", "--time=0", socket)
	compose := command{"env", "DOCKER_HOST=" + socket}.with(installed(t, conda.Compose())...).with("--project-directory", dir)
	compose.refuses(t, "run ./setup.sh first", "config")

	setup, secrets := command{filepath.Join(dir, "setup.sh")}, command{"env", "-C", dir, "cat", ".env", "secrets/root-token", "secrets/b1/tls.crt"}
	setup.run(t)
	first := secrets.run(t)
	if setup.run(t); secrets.run(t) != first {
		t.Error("a second run of setup.sh replaced the secrets")
	}
	compose.await(t, "", "ps")
	compose.run(t, "up", "--detach", "--pull=never")

	anonymous := command{"env", "VARVE_CA=" + filepath.Join(dir, "secrets/ca.crt")}
	at := func(port string) command {
		return anonymous.with("VARVE_TOKEN_FILE="+filepath.Join(dir, "secrets/root-token"), "VARVE_SERVER=localhost:"+port, "varve")
	}
	healthy := func() {
		for _, name := range []string{"varve-b1-1", "varve-b2-1", "varve-b3-1"} {
			p.await(t, "", "healthcheck", "run", name)
		}
		at("4400").await(t, "", "cluster", "status", "--check")
	}
	healthy()
	anonymous.refuses(t, "token", "varve", "stream", "list")
	command{"varve"}.refuses(t, "", "stream", "list", "--server=http://localhost:4400")
	kcat := command{"kcat", "-F", os.DevNull, "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location=" + filepath.Join(dir, "secrets/ca.crt"),
		"-X", "sasl.mechanism=PLAIN", "-X", "sasl.username=any", "-X", "sasl.password=" + command{"cat"}.run(t, filepath.Join(dir, "secrets/root-token"))}
	for _, address := range []string{"127.0.0.1:9092", "127.0.0.1:9093", "127.0.0.1:9094"} {
		kcat.await(t, " at "+address+" (controller)", "-L", "-b", address) // A broker names itself as the controller.
	}
	h := newHistory(t, at("4400"))
	at("4400").run(t, "snapshot", "create") // This proves that the brokers can write to MinIO.

	// Another container takes the address of the lost broker.
	addressOf := func() string {
		return p.run(t, "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", "varve-b1-1")
	}
	before := addressOf()
	p.run(t, "rm", "--force", "--time=0", "varve-b1-1")
	p.run(t, "run", "--detach", "--name=unrelated", "--network=varve_default", "--ip="+before, image, "server", "--insecure")
	h.extend(t, at("4410"))
	compose.run(t, "up", "--detach", "--pull=never")
	if after := addressOf(); after == before || strings.Count(after, ".") != 3 {
		t.Fatalf("b1 returned at %q, want another address than %s", after, before)
	}
	healthy()
	p.run(t, "rm", "--force", "--time=0", "varve-b2-1", "unrelated")
	h.extend(t, at("4400"))

	compose.run(t, "down")
	compose.run(t, "up", "--detach", "--pull=never")
	healthy()
	h.extend(t, at("4420"))
}
