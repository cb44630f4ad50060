package doctor

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/services/internal/security/certs/certstest"
)

func TestDoctorChecksTheFilesForClientCertificates(t *testing.T) {
	brokers, clients := certstest.NewCA(t, "brokers"), certstest.NewCA(t, "clients")
	const valid = `[{claims: {cn: shop}, scopes: ["read:shop"]}]`
	for _, c := range []struct {
		ca     *certstest.Certificate
		rules  string
		status Status
		text   string
	}{
		{clients, valid, OK, "has valid rules"},
		{brokers, valid, Failed, "use a separate CA for clients"},
		{clients, `[{claims: {cn: shop}, scopes: ["tokens:shop"]}]`, Failed, "--kafka-client-rules: rule 1"},
	} {
		o, dir := options(t), t.TempDir()
		o.Config.TLS.Dir = certstest.BrokerDir(brokers.IssueBroker(), brokers)
		o.Config.Kafka.ClientCA = filepath.Join(dir, "clients.crt")
		o.Config.Kafka.ClientRules = filepath.Join(dir, "rules.yaml")
		certstest.WriteCAs(o.Config.Kafka.ClientCA, c.ca)
		if err := os.WriteFile(o.Config.Kafka.ClientRules, []byte(c.rules), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(t, Run(t.Context(), o), c.status, c.text)
	}
}
