package certs

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/services/internal/security/certs/certstest"
)

func loadWithClients(t *testing.T, dir string, cas ...*certstest.Certificate) (*Source, error) {
	path := filepath.Join(t.TempDir(), "clients.crt")
	certstest.WriteCAs(path, cas...)
	return Load(Options{Dir: dir, Broker: "a", ClientCA: path})
}

func TestTheClientsCAMustBeUnrelatedToTheBrokers(t *testing.T) {
	company, other := certstest.NewCA(t, "company"), certstest.NewCA(t, "other")
	brokers := company.IssueCA("brokers")
	issuing := brokers.IssueCA("issuing")
	dir := certstest.BrokerDir(issuing.IssueBroker(), brokers)
	for name, c := range map[string]struct {
		cas      []*certstest.Certificate
		accepted bool
	}{
		"an unrelated CA":                      {[]*certstest.Certificate{other}, true},
		"a sibling":                            {[]*certstest.Certificate{company.IssueCA("clients")}, true},
		"the same CA":                          {[]*certstest.Certificate{brokers}, false},
		"the same CA after another":            {[]*certstest.Certificate{other, brokers}, false},
		"its issuer":                           {[]*certstest.Certificate{company}, false},
		"a CA that it has signed":              {[]*certstest.Certificate{brokers.IssueCA("clients")}, false},
		"a CA under the broker's intermediate": {[]*certstest.Certificate{issuing.IssueCA("clients")}, false},
	} {
		if _, err := loadWithClients(t, dir, c.cas...); (err == nil) != c.accepted {
			t.Errorf("%s: error = %v, want it accepted = %t", name, err, c.accepted)
		}
	}
}

func TestNoReloadRelatesTheClientsCAToTheBrokers(t *testing.T) {
	brokers, clients := certstest.NewCA(t, "brokers"), certstest.NewCA(t, "clients")
	dir := certstest.BrokerDir(brokers.IssueBroker(), brokers)
	s, err := loadWithClients(t, dir, clients)
	if err != nil {
		t.Fatal(err)
	}
	certstest.WriteCAs(s.opts.ClientCA, clients, brokers)
	certstest.WriteCAs(filepath.Join(dir, CAFile), brokers, clients)
	for name, files := range map[string]*slot{"clients'": s.clients, "brokers'": s.broker} {
		if changed, err := files.load(); changed || err == nil {
			t.Errorf("the %s CAs were reloaded = %t with error %v, want a refusal", name, changed, err)
		}
	}
}

// No file shows that the clients' CA is under the brokers', but a client can send the certificate between them.
func TestAClientIsNoBrokerUnderAHiddenIntermediate(t *testing.T) {
	brokers := certstest.NewCA(t, "brokers")
	clients := brokers.IssueCA("hidden").IssueCA("clients")
	s, err := loadWithClients(t, certstest.BrokerDir(brokers.IssueBroker(), brokers), clients)
	if err != nil {
		t.Fatal(err)
	}
	for issuer, want := range map[*certstest.Certificate]bool{brokers: true, clients: false} {
		var state tls.ConnectionState
		for _, der := range issuer.IssueBroker().Certificate.Certificate {
			c, err := x509.ParseCertificate(der)
			if err != nil {
				t.Fatal(err)
			}
			state.PeerCertificates = append(state.PeerCertificates, c)
		}
		if err := s.acceptBroker(nil, nil).VerifyConnection(state); (err == nil) != want {
			t.Errorf("a broker's certificate from the CA %s: error = %v, want it accepted = %t", issuer.Leaf.Subject, err, want)
		}
	}
}
