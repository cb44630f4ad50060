package kafka

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
)

// escapedPrefix begins the name of a group whose Kafka id is no valid name.
const escapedPrefix = "id:"

// groupName returns the name of the group with a Kafka id: "Order Service" becomes "id:Order=20Service".
// A name that would be too long ends with a hash. Stored positions depend on this mapping.
func groupName(id string) string {
	if id == "" || meta.ValidateGroup(id) == nil {
		return id
	}
	name := []byte(escapedPrefix)
	for _, b := range []byte(id) {
		if 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' || '0' <= b && b <= '9' || b == '.' || b == '_' || b == '-' {
			name = append(name, b)
		} else {
			name = fmt.Appendf(name, "=%02X", b)
		}
		if len(name) > meta.MaxWideNameLen {
			return fmt.Sprintf("%.200s+%.16x", name, sha256.Sum256([]byte(id)))
		}
	}
	return string(name)
}

// groupID returns an id whose groupName is name: the original one, unless that was too long.
func groupID(name string) string {
	id, err := url.PathUnescape(strings.ReplaceAll(strings.TrimPrefix(name, escapedPrefix), "=", "%"))
	if err != nil || groupName(id) != name || !utf8.ValidString(id) {
		return name
	}
	return id
}
