package clientconfig

import (
	"crypto/x509"
	"os"
	"path/filepath"
)

// loadRoots returns the CAs that the file trusts, or nil for those of the system.
func loadRoots(file properties) (*x509.CertPool, error) {
	source := file.first(keyTrustStorePEM, keyCAPEM, keyTrustStore, keyCAFile)
	if !source.isSet() {
		return nil, nil
	}
	if source.key == keyCAFile && source.value == "probe" { // This is librdkafka's word for the system's CAs.
		return nil, nil
	}
	certificates, err := readTrusted(file, source)
	if err != nil {
		return nil, err
	}
	if len(certificates) == 0 {
		return nil, source.errorf("no certificate was found: give the certificate of the CA that issued those of the brokers")
	}
	return poolOf(certificates), nil
}

func readTrusted(file properties, source setting) ([]*x509.Certificate, error) {
	if info, err := os.Stat(source.value); err == nil && info.IsDir() {
		return readCADirectory(source)
	}
	trustStore := store{
		source:   source,
		kind:     file.get(keyTrustStoreType),
		password: file.get(keyTrustStorePassword),
	}
	content, err := trustStore.read()
	return content.certificates, err
}

// readCADirectory returns the certificates in the PEM files of a directory. It passes over the other
// entries, such as the subdirectories of a mounted Kubernetes secret.
func readCADirectory(source setting) ([]*x509.Certificate, error) {
	entries, err := os.ReadDir(source.value)
	if err != nil {
		return nil, source.errorf("%w", err)
	}
	var certificates []*x509.Certificate
	for _, entry := range entries {
		data, err := readFile(filepath.Join(source.value, entry.Name()))
		if err != nil {
			continue
		}
		content, err := store{}.readPEM(normalizeLines(data))
		if err != nil {
			continue
		}
		certificates = append(certificates, content.certificates...)
	}
	return certificates, nil
}
