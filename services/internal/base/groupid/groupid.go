package groupid

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
)

const (
	// EscapedPrefix begins the name of a group whose Kafka id is no valid name.
	EscapedPrefix = "id:"
	// KeptBeforeHash is how much remains of an escaped name that is too long.
	KeptBeforeHash = 200
)

// Name returns the name of the group with a Kafka id: "Order Service" becomes "id:Order=20Service".
// A name that would be too long ends with a hash. Stored positions depend on this mapping.
func Name(id string) string {
	if id == "" || meta.ValidateGroup(id) == nil {
		return id
	}
	name := Escape(id[:min(len(id), meta.MaxWideNameLen)])
	if len(name) > meta.MaxWideNameLen {
		return fmt.Sprintf("%s+%.16x", name[:KeptBeforeHash], sha256.Sum256([]byte(id)))
	}
	return name
}

// Escape returns the escaped form of an id, or of the beginning of one, at any length.
func Escape(id string) string {
	name := []byte(EscapedPrefix)
	for _, b := range []byte(id) {
		if 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9' || b == '.' || b == '_' || b == '-' {
			name = append(name, b)
		} else {
			name = fmt.Appendf(name, "=%02X", b)
		}
	}
	return string(name)
}

// ID returns an id whose [Name] is name: the original one, unless that was too long.
func ID(name string) string {
	id, err := url.PathUnescape(strings.ReplaceAll(strings.TrimPrefix(name, EscapedPrefix), "=", "%"))
	if err != nil || Name(id) != name || !utf8.ValidString(id) {
		return name
	}
	return id
}
