package push

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"strings"

	"github.com/varve-io/varve/meta"
)

const secretPrefix = "whsec_"

// NewSecret returns a random secret.
func NewSecret() string {
	var key [32]byte
	_, _ = rand.Read(key[:]) // It never fails.
	return secretPrefix + base64.StdEncoding.EncodeToString(key[:])
}

// ValidateSecret checks a secret, unless it is empty.
func ValidateSecret(secret string) error {
	if key := keyOf(secret); secret != "" && (len(key) < 24 || len(key) > 64 || secret != secretPrefix+base64.StdEncoding.EncodeToString(key)) {
		return meta.Invalidf("the secret is not valid: use %q followed by 24 to 64 bytes in base64", secretPrefix)
	}
	return nil
}

// ContainsSecret reports whether encoded data may have a secret in it. Every push has one.
func ContainsSecret(data []byte) bool { return bytes.Contains(data, []byte(secretPrefix)) }

func keyOf(secret string) []byte {
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, secretPrefix)) // See ValidateSecret.
	return key
}

func sign(secret, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, keyOf(secret))
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
