package clientconfig

import (
	"fmt"
	"strings"
	"testing"
)

const (
	saslPlain = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
	plainJAAS = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	scramJAAS = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
	alice     = "sasl.username=alice\nsasl.password=" + secret + "\n"
)

func TestLogins(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("KAFKA_PASSWORD", `a\b${env:OTHER}`)
	write(t, "secrets.properties", "user=alice\nPassword = from\\:file\n")
	write(t, "password", "from-directory\n")
	for _, c := range []struct{ name, file, mechanism, password string }{
		{"no login", "acks=all", "", ""},
		{"JAAS", saslPlain + plainJAAS + `username="alice" password="a b;c=#'";`, "PLAIN", "a b;c=#'"},
		{"JAAS on several lines", saslPlain + plainJAAS + "\\ \n  username = 'alice' \\\n  password='p' ;", "PLAIN", "p"},
		{"JAAS without quotes or semicolon", saslPlain + plainJAAS + "username=alice password=p-1", "PLAIN", "p-1"},
		{"JAAS with escapes", saslPlain + plainJAAS + `username\="alice" password\="a\\\\b\\"c\\101\\t";`, "PLAIN", "a\\b\"cA\t"},
		{"JAAS with comments", saslPlain + plainJAAS + `/* the user */ username="alice" password="a//b"; // done`, "PLAIN", "a//b"},
		{"SCRAM in Java", "security.protocol=sasl_plaintext\nsasl.mechanism=SCRAM-SHA-256\n" + scramJAAS + `username="alice" password="p";`, "SCRAM-SHA-256", "p"},
		{"SCRAM in librdkafka", "security.protocol=Sasl_Plaintext\nsasl.mechanisms=scram-sha-512\n" + alice, "SCRAM-SHA-512", secret},
		{"backslashes in librdkafka", "sasl.password=a\\n\\u\\\nsasl.username=alice\n" + saslPlain, "PLAIN", `a\n\u\`},
		{"environment", saslPlain + "sasl.username=alice\nsasl.password=${env:KAFKA_PASSWORD}", "PLAIN", `a\b${env:OTHER}`},
		{"file", saslPlain + plainJAAS + `username="${file:secrets.properties:user}" password="${file:secrets.properties:Password}";`, "PLAIN", "from:file"},
		{"declared provider", saslPlain + "config.providers=d\nconfig.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n" +
			plainJAAS + `username="alice" password="${d:.:password}";`, "PLAIN", "from-directory"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := (broker{mechanism: c.mechanism, password: c.password}).connect(t, mustLoad(t, c.file)); err != nil {
				t.Errorf("connecting failed, want a login with the password %q: %v", c.password, err)
			}
		})
	}
}

func TestDelegationTokenIsAnnounced(t *testing.T) {
	t.Chdir(t.TempDir())
	config := mustLoad(t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256", scramJAAS+`username="id" password="hmac" tokenauth="true";`)
	_, message, err := config.login.Authenticate(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(string(message), ",tokenauth=true") {
		t.Errorf("first message = %q, want one that ends with tokenauth=true", message)
	}
}

func TestPrintingShowsNoPassword(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-512"} {
		config := mustLoad(t, "security.protocol=SASL_SSL", "sasl.mechanism="+mechanism, alice)
		if printed := fmt.Sprintf("%+v %#v", config, config); strings.Contains(printed, secret) {
			t.Errorf("the configuration prints as %s, want no password", printed)
		}
	}
}
