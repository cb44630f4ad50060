package clientconfig

import (
	"fmt"

	"github.com/varve-io/varve/services/internal/cli/shell"
)

// This file has the errors for stores that cannot be read. Each ends with a command on a line of its
// own. The commands ask for the passwords, and keep the keys encrypted.

// adviseKeytool converts to JKS, in which a key can keep a password of its own.
func (s store) adviseKeytool(format string) error {
	converted := s.source.value + ".jks"
	command := shell.Quote("keytool", "-importkeystore",
		"-srckeystore", s.source.value, "-srcstoretype", format,
		"-destkeystore", converted, "-deststoretype", "JKS")
	if format == "BCFKS" {
		command += " -providerclass org.bouncycastle.jcajce.provider.BouncyCastleFipsProvider -providerpath bc-fips.jar"
	}
	return fmt.Errorf("the format %s is not supported: convert the store, keep its password, and set %s to %s:\n  %s", format, s.source.key, converted, command)
}

func (s store) adviseNewKeyPassword(alias string) error {
	command := shell.Quote("keytool", "-keypasswd", "-keystore", s.source.value, "-alias", alias)
	return fmt.Errorf("a key in a JKS file cannot be read if its password has characters outside Latin-1: change the password, and set %s to it:\n  %s", keyKeyPassword, command)
}

func (s store) adviseOpenSSLForStore() error {
	converted := s.source.value + ".pem"
	words := []string{"openssl", "pkcs12", "-legacy", "-in", s.source.value, "-out", converted}
	if !s.withKeys {
		words = append(words, "-nokeys")
	}
	return fmt.Errorf("%s cannot be read as PKCS#12, for example because it has several keys or an old cipher: "+
		"convert it, keep its password, and set %s to %s (before OpenSSL 3, leave out -legacy):\n  %s",
		s.source.value, s.source.key, converted, shell.Quote(words...))
}

// adviseOpenSSLForKey adds to the error for a wrong password. The command keeps the certificates that
// are in the same file as the key.
func (s store) adviseOpenSSLForKey(wrong error) error {
	original := s.source.value
	step := "convert the key"
	location := s.source.key
	if holdsPEM(s.source.key) {
		original = "client.key"
		step = "move the key from this file to client.key, convert it"
		location = keyKeyFile
	}
	converted := original + ".pem"
	command := shell.Quote("openssl", "pkcs8", "-topk8", "-v2", "aes-256-cbc", "-v2prf", "hmacWithSHA256", "-in", original, "-out", converted)
	if s.source.key == keyKeyStore {
		command += " && " + shell.Quote("sed", "-n", "/BEGIN CERTIFICATE/,/END CERTIFICATE/p", original) + " >> " + shell.Quote(converted)
	}
	return fmt.Errorf("%w. If the password is right, the cipher is not supported: %s, keep its password, and set %s to %s:\n  %s", wrong, step, location, converted, command)
}
