package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs/certstest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const clientRules = `
- claims: {sub: "CN=billing,OU=payments"}
  scopes: ["read,append,manage:default/orders*", "group:default/billing"]
- claims: {cn: broker}
  scopes: ["all:*"]
`

// certificateWorld is a cluster with TLS whose Kafka clients can log in by certificate.
type certificateWorld struct {
	*nodetest.Cluster
	brokers, clients        *certstest.Certificate
	caFile, rules, auditLog string
}

func newCertificateWorld(t *testing.T, brokers int) *certificateWorld {
	dir := t.TempDir()
	w := &certificateWorld{
		brokers: certstest.NewCA(t, "brokers"), clients: certstest.NewCA(t, "clients"),
		caFile: filepath.Join(dir, "clients.crt"), rules: filepath.Join(dir, "rules.yaml"), auditLog: filepath.Join(dir, "audit"),
	}
	certsDir := certstest.BrokerDir(w.brokers.IssueBroker(net.IPv4(127, 0, 1, 1), net.IPv4(127, 0, 1, 2), net.IPv4(127, 0, 1, 3)), w.brokers)
	w.Cluster = nodetest.New(t, nodetest.Options{Brokers: brokers, Tokens: true, Flags: []string{
		"--auto-create", "--certs-dir=" + certsDir, "--kafka-client-ca=" + w.caFile, "--kafka-client-rules=" + w.rules, "--audit-log=" + w.auditLog,
	}})
	certstest.WriteCAs(w.caFile, w.clients)
	w.setRules(clientRules)
	return w
}

func withCertificates(t *testing.T, brokers int, test func(*testing.T, *certificateWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertificateWorld(t, brokers)
		w.Start()
		test(t, w)
	})
}

func (w *certificateWorld) setRules(text string) { w.Must(os.WriteFile(w.rules, []byte(text), 0o600)) }

func billingCertificate() x509.Certificate {
	return x509.Certificate{Subject: pkix.Name{CommonName: "billing", OrganizationalUnit: []string{"payments"}}}
}

// dial presents a certificate, unless that is nil, whichever CAs the broker asks for.
func (w *certificateWorld) dial(n *nodetest.Node, c *certstest.Certificate) *nodetest.KafkaConn {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(w.brokers.Leaf)
	config.ServerName, _, _ = net.SplitHostPort(n.KafkaAddress)
	if c != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Certificate, nil }
	}
	return &nodetest.KafkaConn{Conn: tls.Client(n.DialKafka().Conn, config)}
}

func isServed(conn *nodetest.KafkaConn) bool {
	_, err := conn.Do(&kmsg.MetadataRequest{Version: 4})
	return err == nil
}

func (w *certificateWorld) ask(conn *nodetest.KafkaConn, request kmsg.Request) kmsg.Response {
	w.T.Helper()
	response, err := conn.Do(request)
	w.Must(err)
	return response
}

func (w *certificateWorld) createTopic(conn *nodetest.KafkaConn, name string, partitions int32) int16 {
	w.T.Helper()
	return w.ask(conn, &kmsg.CreateTopicsRequest{
		Version: 4, TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}},
	}).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
}

func (w *certificateWorld) wantAudited(texts ...string) {
	w.T.Helper()
	log, err := os.ReadFile(w.auditLog)
	w.Must(err)
	for _, text := range texts {
		if !strings.Contains(string(log), text) {
			w.T.Errorf("the audit log lacks %s:\n%s", text, log)
		}
	}
}

func TestACertificateGetsTheScopesOfItsRules(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		certificate := w.clients.IssueCA("issuing").Issue(billingCertificate())
		conn := w.dial(w.Any(), certificate)
		w.ask(conn, &kmsg.ApiVersionsRequest{})
		w.Advance(2 * time.Minute) // A client without a credential would be disconnected.
		if own, other := w.createTopic(conn, "orders", 1), w.createTopic(conn, "salaries", 1); own != 0 || other != kafka.CodeTopicAuthorizationFailed {
			t.Errorf("creating its own topic and another: codes = %d and %d, want 0 and TOPIC_AUTHORIZATION_FAILED", own, other)
		}
		large := nodetest.Encode(t, batch.None, batch.Record{Value: make([]byte, 100<<10)})
		produced := w.ask(w.dial(w.Any(), certificate), &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 20_000, Topics: []kmsg.ProduceRequestTopic{{
			Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: large}},
		}}})
		if code := produced.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			t.Errorf("a large batch as the first request has code %d, want 0", code)
		}
		w.wantAudited(`"user":"CN=billing,OU=payments","issuer":"client-certificate","serial":"` + certificate.Leaf.SerialNumber.Text(16) + `","object":"default/orders","outcome":"ok"`)
	})
}

func TestCertificatesThatCannotLogIn(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		expired, forServers := billingCertificate(), billingCertificate()
		expired.NotAfter = time.Now().Add(-time.Minute)
		forServers.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		stolen := w.clients.Issue(billingCertificate())
		stolen.PrivateKey = w.clients.Issue(billingCertificate()).PrivateKey
		for name, certificate := range map[string]*certstest.Certificate{
			"no certificate":                  nil,
			"one without a rule":              w.clients.Issue(x509.Certificate{Subject: pkix.Name{CommonName: "billing"}}),
			"one of another CA with its name": certstest.NewCA(t, "clients").Issue(billingCertificate()),
			"one of the brokers' CA":          w.brokers.Issue(billingCertificate()),
			"one that another client signed":  w.clients.Issue(x509.Certificate{}).Issue(billingCertificate()),
			"a broker's":                      w.brokers.IssueBroker(),
			"one that names a broker":         w.clients.IssueBroker(),
			"an expired one":                  w.clients.Issue(expired),
			"one for servers":                 w.clients.Issue(forServers),
			"one without its key":             stolen,
		} {
			if isServed(w.dial(w.Any(), certificate)) {
				t.Errorf("a client with %s is served", name)
			}
		}
		w.wantAudited(`"outcome":"unauthenticated","reason":"invalid"`, `"outcome":"unauthenticated","reason":"expired"`, `"user":"CN=billing",`)
	})
}

func TestOnlyTheTokenCountsForAClientThatAlsoHasACertificate(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		root := api.Caller{Principal: access.Bearer(w.RootToken)}
		_, token, err := w.Any().API.Tokens.Create(w.Context(), root, access.CreateRequest{Scopes: []string{"manage:default/salaries*"}})
		w.Must(err)
		logIn := func(c *certstest.Certificate, password string) *nodetest.KafkaConn {
			conn := w.dial(w.Any(), c)
			w.ask(conn, &kmsg.ApiVersionsRequest{})
			w.ask(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
			w.ask(conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00any\x00" + password)})
			return conn
		}
		valid := w.clients.Issue(billingCertificate())
		for topic, c := range map[string]*certstest.Certificate{"salaries-1": valid, "salaries-2": certstest.NewCA(t, "other").Issue(billingCertificate()), "salaries-3": nil} {
			conn := logIn(c, token)
			if own, other := w.createTopic(conn, topic, 1), w.createTopic(conn, "orders", 1); own != 0 || other != kafka.CodeTopicAuthorizationFailed {
				t.Errorf("creating %s and the certificate's topic: codes = %d and %d, want 0 and TOPIC_AUTHORIZATION_FAILED", topic, own, other)
			}
		}
		if isServed(logIn(valid, "wrong")) {
			t.Error("a client with a wrong token is served for its certificate")
		}
	})
}

func TestAConnectionEndsWithItsCertificateItsCAOrItsScopes(t *testing.T) {
	for name, change := range map[string]func(*certificateWorld){
		"expiry": func(w *certificateWorld) { w.Advance(2 * time.Minute) },
		"CA":     func(w *certificateWorld) { certstest.WriteCAs(w.caFile, certstest.NewCA(w.T, "next")) },
		"rules":  func(w *certificateWorld) { w.setRules(`[{claims: {cn: other}, scopes: ["read:default"]}]`) },
	} {
		t.Run(name, func(t *testing.T) {
			withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
				template := billingCertificate()
				if name == "expiry" {
					template.NotAfter = time.Now().Add(time.Minute)
				}
				certificate := w.clients.Issue(template)
				conn := w.dial(w.Any(), certificate)
				w.ask(conn, &kmsg.MetadataRequest{Version: 4})

				added := certstest.NewCA(t, "added")
				certstest.WriteCAs(w.caFile, added, w.clients)
				w.setRules(clientRules + `- {claims: {ca: CN=added}, scopes: ["read:default"]}`)
				w.Eventually("the new CA and its rule apply", func() bool { return isServed(w.dial(w.Any(), added.Issue(x509.Certificate{}))) })
				if !isServed(conn) {
					t.Fatal("a change that does not concern the client has ended its connection")
				}

				change(w)
				w.Eventually("the connection ends", func() bool { return !isServed(conn) })
				if isServed(w.dial(w.Any(), certificate)) {
					t.Error("the client can connect again")
				}
			})
		})
	}
}

func TestInvalidRulesForCertificatesAreReportedAndNotApplied(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		w.setRules("- claims: {")
		w.Eventually("the problem is reported", func() bool { return len(w.Any().API.Authority().SignInProblems()) == 1 })
		if !isServed(w.dial(w.Any(), w.clients.Issue(billingCertificate()))) {
			t.Error("the earlier rules no longer apply")
		}
	})
}

// The coordinator of a group calls the leaders of all partitions in the client's name.
func TestBrokersForwardTheRequestsOfAClientWithACertificate(t *testing.T) {
	withCertificates(t, 3, func(t *testing.T, w *certificateWorld) {
		certificate := w.clients.Issue(billingCertificate())
		const partitions = 6
		if code := w.createTopic(w.dial(w.Any(), certificate), "orders", partitions); code != 0 {
			t.Fatalf("creating the topic: code = %d, want 0", code)
		}
		found := w.ask(w.dial(w.Any(), certificate), &kmsg.FindCoordinatorRequest{CoordinatorKey: "billing"}).(*kmsg.FindCoordinatorResponse)
		var conn *nodetest.KafkaConn
		for _, n := range w.Nodes {
			if strings.HasPrefix(n.KafkaAddress, found.Host+":") {
				conn = w.dial(n, certificate)
			}
		}
		topic := kmsg.OffsetCommitRequestTopic{Topic: "orders"}
		for i := range int32(partitions) {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: i, LeaderEpoch: -1})
		}
		w.ask(conn, &kmsg.OffsetCommitRequest{Version: 8, Group: "billing", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}})
		if code := w.ask(conn, &kmsg.DeleteGroupsRequest{Groups: []string{"billing"}}).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode; code != 0 {
			t.Errorf("deleting the group: code = %d, want 0", code)
		}
		w.wantAudited(`CommitPositions","token":"none","user":"CN=billing,OU=payments"`)
	})
}

func TestTheCredentialOfACertificateIsNoTokenAndNoBrokers(t *testing.T) {
	withCertificates(t, 1, func(t *testing.T, w *certificateWorld) {
		authority := w.Any().API.Authority()
		administrator := w.clients.Issue(x509.Certificate{Subject: pkix.Name{CommonName: "broker"}})
		ctx, p, release, err := authority.AdmitCertificate(w.Context(), []*x509.Certificate{administrator.Leaf}, access.Origin{})
		w.Must(err)
		defer release()
		w.Must(authority.Authorize(ctx, p, access.Action{Verb: access.Cluster}))
		for _, verb := range []access.Verb{access.Peer, access.Tokens, access.Recover} {
			if err := authority.Authorize(ctx, p, access.Action{Verb: verb}); !errors.Is(err, meta.ErrDenied) {
				t.Errorf("the verb %s: error = %v, want a refusal", verb, err)
			}
		}
		if _, _, err := authority.Admit(w.Context(), p, access.Origin{}); !errors.Is(err, meta.ErrUnauthenticated) {
			t.Errorf("presenting the credential as a token: error = %v, want a refusal", err)
		}
	})
}

func TestABrokerDoesNotStartWithItsOwnCAForClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertificateWorld(t, 1)
		certstest.WriteCAs(w.caFile, w.brokers)
		err := w.Nodes[0].TryStart()
		if _, refused := errors.AsType[*run.UsageError](err); !refused {
			t.Fatalf("starting: error = %v, want a usage error", err)
		}
		certstest.WriteCAs(w.caFile, w.clients)
		w.Start()
	})
}
