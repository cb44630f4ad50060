package clientconfig

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"

	"github.com/youmark/pkcs8"
)

// pemKey returns the key of a block, which may be encrypted.
func (s store) pemKey(block *pem.Block) (crypto.PrivateKey, error) {
	isTraditional := block.Headers["DEK-Info"] != ""
	if !isTraditional && block.Type != "ENCRYPTED PRIVATE KEY" {
		return parsePlainKey(block.Bytes)
	}
	password := s.passwordOfKey()
	if !password.isSet() {
		return nil, wrongPassword("the private key", password)
	}
	decrypt := decryptPKCS8
	if isTraditional {
		decrypt = decryptTraditional
	}
	key, err := decrypt(block, []byte(password.value))
	if err != nil {
		// The libraries do not say whether the password is wrong or the cipher is unknown.
		return nil, s.adviseOpenSSLForKey(wrongPassword("the private key", password))
	}
	return key, nil
}

func decryptPKCS8(block *pem.Block, password []byte) (key crypto.PrivateKey, err error) {
	// The library panics if the initialization vector or the data has a wrong length.
	defer func() {
		if recover() != nil {
			err = errors.New("the encrypted key is damaged")
		}
	}()
	return pkcs8.ParsePKCS8PrivateKey(block.Bytes, password)
}

func decryptTraditional(block *pem.Block, password []byte) (crypto.PrivateKey, error) {
	//nolint:staticcheck // The format is weak, but OpenSSL wrote it by default until version 3.
	der, err := x509.DecryptPEMBlock(block, password)
	if err != nil {
		return nil, err
	}
	return parsePlainKey(der)
}
