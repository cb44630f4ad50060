package clientconfig

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestBrokersAndIgnoredKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct {
		file, brokers, ignored string
		options                int
	}{
		{"", "", "", 0},
		{"bootstrap.servers=a:1, b\\:2,\\\n  SSL://c:3,[::1]:4,d,", "a:1 b:2 c:3 [::1]:4 d", "", 0},
		{"bootstrap.servers=ssl.example.com:1 \\\n  sasl.example.com:2", "ssl.example.com:1 sasl.example.com:2", "", 0},
		{"bootstrap.servers=a b", "a b", "", 0},
		{"metadata.broker.list=a:1\ngroup.id=g\nlinger.ms=${vault:x}", "a:1", "", 0},
		{"ssl.truststore.location=missing.jks\n" + alice, "", "sasl.password sasl.username ssl.truststore.location", 0},
		{"consumer.security.protocol=SSL", "", "consumer.security.protocol", 0},
		{"security.protocol=SSL\nssl.crl.location=x\nssl.cipher.suites=y\nssl.provider=", "", "ssl.cipher.suites ssl.crl.location", 1},
		{"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.ca.location=probe\n" + alice + "sasl.password" + secret, "", "", 2},
		{saslPlain + plainJAAS + "username=a password=b;\n" + alice, "", "sasl.password sasl.username", 1},
	} {
		config := mustLoad(t, c.file)
		if got := strings.Join(config.Brokers, " "); got != c.brokers {
			t.Errorf("%q: brokers = %q, want %q", c.file, got, c.brokers)
		}
		if got := strings.Join(config.Ignored, " "); got != c.ignored {
			t.Errorf("%q: ignored keys = %q, want %q", c.file, got, c.ignored)
		}
		if got := len(config.Options()); got != c.options {
			t.Errorf("%q: there are %d options, want %d", c.file, got, c.options)
		}
	}
}

func TestRefusedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "secrets", "password="+secret)
	const ssl, sasl = "security.protocol=SSL\n", "security.protocol=SASL_SSL\nssl.truststore.location=missing\n"
	for _, c := range []struct{ file, want string }{
		{"\nsecurity.protocol=TLS", "client.properties: line 2: security.protocol: the value is not valid"},
		{"security.protocol=SSL\\\nssl.key.password=" + secret, "line 1: security.protocol"},
		{"bootstrap.servers=a:1,\\\nssl.key.password=" + secret, "entry 2 is not an address"},
		{"bootstrap.servers=a:1,\\\nssl.key.password " + secret, "entry 2 looks like the key of a setting"},
		{"bootstrap.servers=a:1,\\\nSSL.truststore.type:12345", "entry 2 looks like the key of a setting"},
		{"bootstrap.servers=a:1,\\\nconsumer.ssl.key.password:12345", "entry 2 looks like the key of a setting"},
		{"bootstrap.servers=a:1 \\\nbasic.auth.user.info " + secret, "entry 2 looks like the key of a setting"},
		{"bootstrap.servers=a\\\nssl.key.password " + secret, "entry 1 looks like the key of a setting"},
		{`ssl.key.password=\user` + secret, `line 1: \u is not followed`},
		{"\xfe\xed\xfe\xed\x00\x00\x00\x02", "not text"},
		{"KafkaClient {\n password=" + secret, "JAAS file"},
		{`{"sasl.password": "` + secret + `"}`, "JSON"},
		{"-----BEGIN PRIVATE KEY-----\n" + secret, "a certificate or a key"},
		{sasl + "sasl.mechanism=GSSAPI", "Kerberos (GSSAPI) is not supported"},
		{sasl + "sasl.kerberos.service.name=kafka", "Kerberos"},
		{sasl + "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required;", "Kerberos"},
		{sasl + "sasl.mechanisms=oauthbearer", "OAUTHBEARER"},
		{sasl + "sasl.mechanism=AWS_MSK_IAM", "AWS IAM is not supported"},
		{sasl + "sasl.mechanism=" + secret, "line 3: sasl.mechanism"},
		{sasl + alice, "sasl.mechanism is missing"},
		{saslPlain + "sasl.username=alice", "the password is missing"},
		{saslPlain + plainJAAS + "\nusername=alice password=" + secret, "end all but the last with a backslash"},
		{saslPlain + plainJAAS + `username="alice" password="` + secret, "check the quotes"},
		{saslPlain + plainJAAS + `username="alice" password="a\"` + secret + `";`, "check the quotes"},
		{saslPlain + plainJAAS + "username=alice password=a;" + secret, "follows the semicolon"},
		{saslPlain + "sasl.jaas.config=" + secret, "does not begin with a login module"},
		{saslPlain + "sasl.jaas.config=com.example.Module required;", "module is not supported"},
		{"sasl.password=${vault:" + secret + "}", "provider that is not supported"},
		{"config.providers.env.class=com.example.Vault\nssl.key.password=${env:HOME}", "provider that is not supported"},
		{"sasl.password=${env:VARVE_TEST_UNSET}", "VARVE_TEST_UNSET is not set"},
		{"sasl.password=${env:HOME:-" + secret + "}", "default values are not supported"},
		{"sasl.password=${env:HOME-" + secret + "}", "default values are not supported"},
		{"sasl.password=${file:secrets:-" + secret + "}", "default values are not supported"},
		{"sasl.password=${file:secrets:password:-" + secret + ":1}", "default values are not supported"},
		{"sasl.password=${directory:.:secrets:-" + secret + "}", "default values are not supported"},
		{"sasl.password=${directory:.:secrets:" + secret + "}", "default values are not supported"},
		{"sasl.password=${file:C:/missing:key}", "cannot read C:/missing"},
		{"sasl.password=${file:secrets}", "has no key"},
		{"sasl.password=${file:secrets:other}", "does not have the key other"},
		{"sasl.password=${directory:.:missing}", "cannot read missing"},
		{ssl + "ssl.endpoint.identification.algorithm=false", "https, none or nothing"},
		{ssl + "enable.ssl.certificate.verification=no", "true or false"},
		{ssl + "ssl.truststore.location=missing.jks", "line 2: ssl.truststore.location: cannot read missing.jks"},
		{ssl + `ssl.truststore.location=C:\kafka\trust.jks`, "each backslash of a path twice"},
		{ssl + "ssl.keystore.location=dir\\\nssl.keystore.password:" + secret, "does not end with a backslash"},
		{ssl + "ssl.key.location=-----BEGIN PRIVATE KEY-----" + secret, "not the file's content"},
		{ssl + "ssl.keystore.type=PKCS11\nssl.keystore.location=NONE", "PKCS#11"},
		{"ssl.key.pem=-----BEGIN PRIVATE KEY-----\n" + secret + "\n" + ssl, "line 1: ssl.key.pem: the PEM text is incomplete"},
	} {
		t.Run(c.want, func(t *testing.T) {
			_, err := load(t, c.file)
			checkError(t, err, c.want)
		})
	}
}

func TestMissingFile(t *testing.T) {
	if _, err := Load(t.TempDir() + "/missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error = %v, want one that says that the file does not exist", err)
	}
}
