package clientconfig

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const (
	pemBegin = "-----BEGIN"
	pemEnd   = "-----END"
)

var (
	pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END [A-Z0-9 ]+-----`)
	// pemHeader matches the headers of a key in OpenSSL's traditional encryption.
	pemHeader = regexp.MustCompile(`(Proc-Type|DEK-Info):\s*(\S+)`)
)

var errIncompletePEM = errors.New("the PEM text is incomplete: each block needs its BEGIN line and its END line")

// splitPEM returns the blocks of a text. Unlike package pem it needs no line ends, which the text
// loses in a properties file, and it does not pass over a damaged block.
func splitPEM(text string) ([]*pem.Block, error) {
	matches := pemBlock.FindAllStringSubmatch(text, -1)
	if len(matches) == 0 || len(matches) != strings.Count(text, pemBegin) {
		return nil, errIncompletePEM
	}
	var blocks []*pem.Block
	for i, match := range matches {
		block := &pem.Block{Type: match[1], Headers: map[string]string{}}
		for _, header := range pemHeader.FindAllStringSubmatch(match[2], -1) {
			block.Headers[header[1]] = header[2]
		}
		words := strings.Fields(pemHeader.ReplaceAllString(match[2], ""))
		der, err := base64.StdEncoding.DecodeString(strings.Join(words, ""))
		if err != nil {
			return nil, fmt.Errorf("PEM block %d is not valid base64: copy it again", i+1)
		}
		block.Bytes = der
		blocks = append(blocks, block)
	}
	return blocks, nil
}

func (s store) readPEM(text string) (contents, error) {
	blocks, err := splitPEM(text)
	if err != nil {
		return contents{}, err
	}
	var content contents
	for i, block := range blocks {
		if block.Type == "CERTIFICATE" {
			certificates, err := parseCertificates(block.Bytes)
			if err != nil {
				return contents{}, fmt.Errorf("PEM block %d: %w", i+1, err)
			}
			content.certificates = append(content.certificates, certificates...)
		}
		if s.withKeys && strings.HasSuffix(block.Type, "PRIVATE KEY") {
			key, err := s.pemKey(block)
			if err != nil {
				return contents{}, err
			}
			content.keys = append(content.keys, key)
		}
	}
	return content, nil
}

func parseCertificates(der []byte) ([]*x509.Certificate, error) {
	certificates, err := x509.ParseCertificates(der)
	if err != nil {
		return nil, fmt.Errorf("the certificate is not valid: %w", err)
	}
	return certificates, nil
}

// parsePlainKey parses a key that is not encrypted. It drops the errors of the parsers, because they
// can quote parts of their input.
func parsePlainKey(der []byte) (crypto.PrivateKey, error) {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return nil, errors.New("the private key is damaged or of another kind: use an RSA, ECDSA or Ed25519 key")
}
