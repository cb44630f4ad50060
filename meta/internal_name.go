package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// InternalNamespace holds the streams in which the cluster keeps state of its own, such as the
// members of consumer groups. Its name breaks the rule for namespaces, so [ParseStreamName] and
// [ValidateNamespace] refuse it, and no request of a client can reach it. It has no row in the
// catalog and no settings. In all other respects an internal stream is an ordinary one.
const InternalNamespace = "varve~internal"

// InternalStream returns the name of an internal stream that belongs to the cluster as a whole.
func InternalStream(name string) StreamName {
	return StreamName{Namespace: InternalNamespace, Name: name}
}

// InternalStreamOf returns the name of an internal stream that belongs to a user's stream. The
// suffix follows the rule for stream names and has at most 140 characters.
func InternalStreamOf(owner StreamName, suffix string) StreamName {
	return InternalStream(InternalPrefixOf(owner) + suffix)
}

// InternalPrefixOf returns the prefix of the names that [InternalStreamOf] returns for owner. An
// owner without a name stands for all streams of its namespace.
func InternalPrefixOf(owner StreamName) string {
	// The owner's name is hashed, because it may be as long as a whole name.
	digest := func(s string, bytes int) string {
		sum := sha256.Sum256([]byte(s))
		return hex.EncodeToString(sum[:bytes]) + "/"
	}
	prefix := "of/" + digest(owner.Namespace, 8)
	if owner.Name == "" {
		return prefix
	}
	return prefix + digest(owner.String(), 16)
}

// Internal reports whether the stream is in [InternalNamespace].
func (n StreamName) Internal() bool { return n.Namespace == InternalNamespace }

// BelongsTo reports whether n is an internal stream of owner. An owner without a name stands for
// all streams of its namespace.
func (n StreamName) BelongsTo(owner StreamName) bool {
	return n.Internal() && strings.HasPrefix(n.Name, InternalPrefixOf(owner))
}

// ParseAnyStreamName is [ParseStreamName] that also accepts the name of an internal stream. It is
// for calls between brokers and for an operator's commands on shards.
func ParseAnyStreamName(s string) (StreamName, error) {
	if name, ok := strings.CutPrefix(s, InternalNamespace+"/"); ok {
		n := InternalStream(name)
		return n, n.Validate()
	}
	return ParseStreamName(s)
}

// Account returns a key that all streams of a namespace share with their internal streams, whose
// names hold only a digest of it. The key is empty for an internal stream of the whole cluster.
func (n StreamName) Account() string {
	if !n.Internal() {
		return InternalPrefixOf(StreamName{Namespace: n.Namespace})
	}
	const length = len("of/") + 16 + len("/")
	if !strings.HasPrefix(n.Name, "of/") || len(n.Name) < length {
		return ""
	}
	return n.Name[:length]
}
