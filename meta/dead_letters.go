package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// DeadLetterStream returns the name of the internal stream that holds the dead letters of a group
// on one incarnation of a stream.
func DeadLetterStream(source StreamName, incarnation Incarnation, group string) StreamName {
	sum := sha256.Sum256([]byte(group))
	return InternalStream(DeadLetterPrefix(source, incarnation) + hex.EncodeToString(sum[:16]))
}

// DeadLetterPrefix returns the prefix of the names that [DeadLetterStream] returns for an incarnation.
func DeadLetterPrefix(source StreamName, incarnation Incarnation) string {
	return InternalPrefixOf(source) + "dead/" + Hex(incarnation) + "/"
}

// HoldsDeadLetters reports whether the name looks like a result of [DeadLetterStream].
func (n StreamName) HoldsDeadLetters() bool {
	return n.Internal() && strings.Contains(n.Name, "/dead/")
}
