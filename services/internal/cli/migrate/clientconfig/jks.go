package clientconfig

import (
	"bytes"
	"crypto"
	"crypto/sha1"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"slices"
	"unicode"
	"unicode/utf16"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

func (s store) readJKS(data []byte) (contents, error) {
	// Java reads a store without its password, and then does not check it. The library always checks,
	// so it gets the checksum for an empty password. That also tells damage from a wrong password.
	body := data[:max(0, len(data)-sha1.Size)]
	entries := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if err := entries.Load(bytes.NewReader(slices.Concat(body, jksChecksum(body, ""))), nil); err != nil {
		return contents{}, fmt.Errorf("%s is a damaged JKS file: copy it again, as a binary file", s.source.value)
	}
	if s.password.isSet() && !bytes.Equal(data[len(body):], jksChecksum(body, s.password.value)) {
		return contents{}, wrongPassword(s.source.value, s.password)
	}
	var content contents
	for _, alias := range entries.Aliases() {
		certificates, err := s.jksCertificates(entries, alias)
		if err != nil {
			return contents{}, fmt.Errorf("entry %q of %s: %w", alias, s.source.value, err)
		}
		content.certificates = append(content.certificates, certificates...)
		if !s.withKeys || !entries.IsPrivateKeyEntry(alias) {
			continue
		}
		key, err := s.jksKey(entries, alias)
		if err != nil {
			return contents{}, err
		}
		content.keys = append(content.keys, key)
	}
	return content, nil
}

// jksChecksum returns the last bytes of a JKS file. The format prescribes the hash and the phrase.
func jksChecksum(body []byte, password string) []byte {
	var input []byte
	for _, unit := range utf16.Encode([]rune(password)) {
		input = binary.BigEndian.AppendUint16(input, unit)
	}
	checksum := sha1.Sum(slices.Concat(input, []byte("Mighty Aphrodite"), body))
	return checksum[:]
}

func (s store) jksCertificates(entries keystore.KeyStore, alias string) ([]*x509.Certificate, error) {
	if trusted, err := entries.GetTrustedCertificateEntry(alias); err == nil {
		return parseCertificates(trusted.Certificate.Content)
	}
	chain, err := entries.GetPrivateKeyEntryCertificateChain(alias)
	if err != nil {
		return nil, err
	}
	if !s.withKeys {
		chain = chain[:min(1, len(chain))] // Java trusts the certificate of a key, but not its issuers.
	}
	var joined []byte
	for _, certificate := range chain {
		joined = append(joined, certificate.Content...)
	}
	return parseCertificates(joined)
}

func (s store) jksKey(entries keystore.KeyStore, alias string) (crypto.PrivateKey, error) {
	password := s.passwordOfKey()
	var latin1 []byte // The library takes each byte for a character.
	for _, r := range password.value {
		if r > unicode.MaxLatin1 {
			return nil, s.adviseNewKeyPassword(alias)
		}
		latin1 = append(latin1, byte(r))
	}
	entry, err := entries.GetPrivateKeyEntry(alias, latin1)
	if err != nil {
		return nil, wrongPassword(fmt.Sprintf("the key %q in %s", alias, s.source.value), s.keyPassword)
	}
	return parsePlainKey(entry.PrivateKey)
}
