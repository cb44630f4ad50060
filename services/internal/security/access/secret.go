package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
)

// The prefixes by which people and secret scanners recognize a credential.
const (
	tokenPrefix    = "varve_tok_"
	peerPrefix     = "varve_brk_"
	recoveryPrefix = "varve_rec_"
)

// The files in a broker's data directory.
const (
	RootTokenFile   = "root-token"
	RecoveryKeyFile = "recovery-key"
)

// NewSecret returns the secret of a token: a prefix and 32 random bytes.
func NewSecret() string { return newSecret(tokenPrefix) }

func newSecret(prefix string) string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // It never fails.
	return prefix + base64.RawURLEncoding.EncodeToString(random[:])
}

// digest is the SHA-256 of a credential.
type digest [sha256.Size]byte

func digestOf(secret string) digest { return sha256.Sum256([]byte(secret)) }

func parseDigest(text string) (d digest, ok bool) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(d) {
		return d, false
	}
	return digest(b), true
}

func (d digest) String() string { return hex.EncodeToString(d[:]) }

// index is the part of a digest by which a credential is looked up. The whole digest is then
// compared in constant time.
type index [sha256.Size / 2]byte

func (d digest) index() index { return index(d[:len(index{})]) }

// WriteSecret atomically replaces a file with one that holds a secret and has mode 0600.
func WriteSecret(path, secret string) error {
	temp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	_, err = temp.WriteString(secret + "\n")
	if err = errors.Join(err, temp.Sync(), temp.Close()); err == nil {
		err = rename(temp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(temp.Name()) // It may have been renamed already.
	}
	return err
}

// rename renames a file within a directory, durably.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
