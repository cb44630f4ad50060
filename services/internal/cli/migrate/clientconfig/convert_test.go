//go:build system && linux

package clientconfig

import (
	"crypto/tls"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/infra/testkit/apt"
)

// typeInto runs a command without a terminal, so that it reads the answers to its prompts from its input.
func typeInto(t *testing.T, command string, answers ...string) {
	t.Helper()
	shell := exec.CommandContext(t.Context(), "sh", "-c", command)
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	shell.Stdin = strings.NewReader(strings.Join(answers, "\n") + "\n")
	if output, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
}

func TestFollowingTheConversionAdvice(t *testing.T) {
	for _, program := range []string{"openssl", "keytool"} {
		if _, err := apt.Find(program); err != nil {
			t.Fatal(err)
		}
	}
	p := writeStores(t)
	const (
		name       = `it's a $store`
		quoted     = ` "it's a \$store" `
		importKey  = "keytool -importkeystore -srckeystore key.jks -srcstorepass " + secret + " -deststorepass " + secret
		weakKey    = "openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in key.pem -passout pass:" + secret + " -out" + quoted
		export     = "openssl pkcs12 -export -passout pass:" + secret + " -out" + quoted
		asKeyStore = trustPEM + storePassword + "ssl.keystore.location=" + name
	)
	newSetting := regexp.MustCompile(`set (ssl\.\w+\.location) to (.*\.(pem|jks))`)
	for _, c := range []struct{ name, create, file string }{
		{"JCEKS", importKey + " -deststoretype JCEKS -destkeystore" + quoted, asKeyStore},
		{"PKCS12 with RC4", export + "-legacy -keypbe PBE-SHA1-RC4-128 -in chain.pem -inkey key.pem", asKeyStore},
		{"PKCS12 without trust marks", export + "-nokeys -in ca.pem", identityPEM + trustPassword + "ssl.truststore.location=" + name},
		{"key with PBES1", weakKey, trustPEM + identityPEM + keyPassword + "ssl.key.location=" + name},
		{"PEM store with PBES1", weakKey + "&& cat chain.pem >>" + quoted, trustPEM + keyPassword + "ssl.keystore.location=" + name},
	} {
		t.Run(c.name, func(t *testing.T) {
			typeInto(t, "rm -f it* && "+c.create)
			_, err := load(t, "security.protocol=SSL", c.file)
			checkError(t, err, ":\n  ")
			advice, command, _ := strings.Cut(err.Error(), "\n")
			typeInto(t, command, secret, secret, secret)
			change := newSetting.FindStringSubmatch(advice)
			if change == nil {
				t.Fatalf("advice = %q, want one that names the setting for the new file", advice)
			}
			config := mustLoad(t, "security.protocol=SSL", c.file, change[1]+"="+change[2])
			if err := (broker{tls: p.serverConfig(p.broker, tls.RequireAndVerifyClientCert)}).connect(t, config); err != nil {
				t.Errorf("connecting with the converted file failed: %v", err)
			}
		})
	}
}

func TestReadsThePKCS12OfKeytool(t *testing.T) {
	p := writeStores(t)
	typeInto(t, "keytool -importkeystore -srckeystore key.jks -destkeystore java.p12 -deststoretype PKCS12", secret, secret, secret)
	config := mustLoad(t, "security.protocol=SSL", trustPassword, storePassword, "ssl.truststore.location=java.p12", "ssl.keystore.location=java.p12")
	if err := (broker{tls: p.serverConfig(p.broker, tls.RequireAndVerifyClientCert)}).connect(t, config); err != nil {
		t.Errorf("connecting failed: %v", err)
	}
}

func TestFollowingTheAdviceOnAKeyPassword(t *testing.T) {
	writeStores(t)
	const file = "security.protocol=SSL\nssl.keystore.location=key.jks\n" + storePassword
	_, err := load(t, file, "ssl.key.password=пароль")
	checkError(t, err, "outside Latin-1")
	_, command, _ := strings.Cut(err.Error(), "\n")
	typeInto(t, command, secret, "changed", "changed")
	if got := len(mustLoad(t, file, "ssl.key.password=changed").transport.config.Certificates); got != 1 {
		t.Errorf("the client has %d certificates, want 1", got)
	}
}
