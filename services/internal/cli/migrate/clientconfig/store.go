package clientconfig

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"software.sslmate.com/src/go-pkcs12"
)

// The first bytes of the binary formats.
const (
	jksMagic    = "\xfe\xed\xfe\xed"
	jceksMagic  = "\xce\xce\xce\xce"
	derSequence = "\x30"
)

// store is a source of certificates and keys: a file in any format, or PEM text in a setting.
type store struct {
	source      setting
	withKeys    bool // It is false for a trust store, whose keys are not needed.
	kind        setting
	password    setting
	keyPassword setting
}

// contents is what a store holds.
type contents struct {
	certificates []*x509.Certificate
	keys         []crypto.PrivateKey
}

func (s store) read() (contents, error) {
	content, err := s.readSource()
	if err != nil {
		return contents{}, s.source.errorf("%w", err)
	}
	return content, nil
}

func (s store) readSource() (contents, error) {
	if holdsPEM(s.source.key) {
		return s.readPEM(s.source.value)
	}
	if strings.EqualFold(s.kind.value, "PKCS11") {
		return contents{}, errors.New("a PKCS#11 device is not supported: use a certificate and a key in files")
	}
	data, err := readNamedFile(s.source.value)
	if err != nil {
		return contents{}, err
	}
	return s.decode(data)
}

// decode recognizes the format by the content. Java does that too for JKS and PKCS#12, so the type in
// a working file is often wrong.
func (s store) decode(data []byte) (contents, error) {
	if bytes.HasPrefix(data, []byte(jksMagic)) {
		return s.readJKS(data)
	}
	if bytes.HasPrefix(data, []byte(jceksMagic)) {
		return contents{}, s.adviseKeytool("JCEKS")
	}
	if text := normalizeLines(data); strings.Contains(text, pemBegin) {
		return s.readPEM(text)
	}
	if strings.EqualFold(s.kind.value, "BCFKS") {
		return contents{}, s.adviseKeytool("BCFKS")
	}
	if !bytes.HasPrefix(data, []byte(derSequence)) {
		return contents{}, fmt.Errorf("%s is not a PEM, DER, PKCS#12 or JKS file: if it is in base64, as in a Kubernetes secret, decode it", s.source.value)
	}
	if certificates, err := x509.ParseCertificates(data); err == nil {
		return contents{certificates: certificates}, nil
	}
	if key, err := parsePlainKey(data); err == nil {
		return contents{keys: []crypto.PrivateKey{key}}, nil
	}
	return s.readPKCS12(data)
}

func (s store) readPKCS12(data []byte) (contents, error) {
	password := s.password.value
	if password == "" {
		password = s.keyPassword.value
	}
	key, leaf, others, err := pkcs12.DecodeChain(data, password)
	if err == nil {
		// The library does not say which of these are marked as trusted, so a key store that also
		// serves as the trust store is trusted with all its certificates.
		return contents{certificates: append(others, leaf), keys: []crypto.PrivateKey{key}}, nil
	}
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return contents{}, wrongPassword(s.source.value, s.password)
	}
	if certificates, err := pkcs12.DecodeTrustStore(data, password); err == nil {
		return contents{certificates: certificates}, nil
	}
	return contents{}, s.adviseOpenSSLForStore()
}

// passwordOfKey returns the setting that protects the keys. Without a password of their own, they
// have that of the store.
func (s store) passwordOfKey() setting {
	if !s.keyPassword.isSet() && s.password.isSet() {
		return s.password
	}
	return s.keyPassword
}

func wrongPassword(what string, password setting) error {
	if !password.isSet() {
		return fmt.Errorf("%s needs a password: set %s", what, password.key)
	}
	return fmt.Errorf("%s does not open with the password of %s on line %d: check it; quotes count as part of it, and a Java file needs each backslash twice", what, password.key, password.line)
}
