package clientconfig

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// loadIdentities returns the client's certificates with their keys.
func loadIdentities(file properties) ([]tls.Certificate, error) {
	keySource := file.first(keyKeyStoreKey, keyKeyPEM, keyKeyStore, keyKeyFile)
	certificateSource := file.first(keyKeyStoreChain, keyCertificatePEM, keyCertificateFile)
	if !keySource.isSet() {
		keySource = certificateSource // One PEM file can have both.
	}
	if !keySource.isSet() {
		return nil, nil
	}
	keyStore := store{
		source:      keySource,
		withKeys:    true,
		kind:        file.get(keyKeyStoreType),
		password:    file.get(keyKeyStorePassword),
		keyPassword: file.get(keyKeyPassword),
	}
	content, err := keyStore.read()
	if err != nil {
		return nil, err
	}
	if len(content.keys) == 0 {
		return nil, keySource.errorf("no private key was found: give the client's key with %s or %s", keyKeyStore, keyKeyFile)
	}
	if certificateSource.isSet() {
		separate, err := store{source: certificateSource, password: keyStore.password}.read()
		if err != nil {
			return nil, err
		}
		content.certificates = slices.Concat(separate.certificates, content.certificates)
	}
	identities := identitiesOf(content)
	if len(identities) == 0 {
		return nil, keySource.errorf("no certificate belongs to the private key: give the client's certificate with %s or %s", keyKeyStoreChain, keyCertificateFile)
	}
	return identities, nil
}

// identitiesOf pairs each key with its certificate. Stores have their certificates in any order.
func identitiesOf(content contents) []tls.Certificate {
	var identities []tls.Certificate
	for _, key := range content.keys {
		i := slices.IndexFunc(content.certificates, func(c *x509.Certificate) bool { return certifies(c, key) })
		if i < 0 {
			continue
		}
		identity := tls.Certificate{PrivateKey: key, Leaf: content.certificates[i]}
		for _, certificate := range chainOf(identity.Leaf, content.certificates) {
			identity.Certificate = append(identity.Certificate, certificate.Raw)
		}
		identities = append(identities, identity)
	}
	return identities
}

func certifies(certificate *x509.Certificate, key crypto.PrivateKey) bool {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return false
	}
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(certificate.PublicKey)
}

// chainOf returns a certificate and its issuers, as far as they are among the candidates.
func chainOf(leaf *x509.Certificate, candidates []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{leaf}
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(candidates, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, last.RawIssuer) && !slices.ContainsFunc(chain, c.Equal)
		})
		if i < 0 {
			return chain
		}
		chain = append(chain, candidates[i])
	}
}
