package meta

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// MaxNameLen is the longest namespace or broker name, in bytes, and the longest stream or
	// group name of format level 1.
	MaxNameLen = 200
	// MaxWideNameLen is the longest stream or group name, in bytes. It is also Kafka's limit
	// for a topic.
	MaxWideNameLen = 249
	// DefaultNamespace is the namespace of a stream whose name is written without one.
	DefaultNamespace = "default"
)

// StreamName is a stream's name within its namespace. The zero value is not valid.
type StreamName struct {
	Namespace string
	Name      string
}

// ParseStreamName splits "namespace/name" at the first slash and validates both
// parts. A name without a slash lies in [DefaultNamespace]. The error is an
// [ErrInvalid] that names the rule that was broken.
func ParseStreamName(s string) (StreamName, error) {
	ns, name, ok := strings.Cut(s, "/")
	if !ok {
		ns, name = DefaultNamespace, s
	}
	n := StreamName{Namespace: ns, Name: name}
	if n.Internal() {
		return n, Invalidf("stream %q is internal to the cluster and cannot be used directly", clip(s))
	}
	return n, n.Validate()
}

// String returns "namespace/name".
func (n StreamName) String() string { return n.Namespace + "/" + n.Name }

// Validate checks both parts against the rule for names. It accepts the name of an internal stream.
func (n StreamName) Validate() error {
	if !n.Internal() {
		if err := ValidateNamespace(n.Namespace); err != nil {
			return err
		}
	}
	return streamRule().check(n.Name)
}

// Escaped returns the form used in catalog keys, "namespace/na~me": exactly one
// slash, whatever the name. Bucket keys use it too, unless the name is wide.
func (n StreamName) Escaped() string {
	return n.Namespace + "/" + strings.ReplaceAll(n.Name, "/", "~")
}

// UnescapeStreamName is the inverse of [StreamName.Escaped].
func UnescapeStreamName(s string) (StreamName, error) {
	ns, name, ok := strings.Cut(s, "/")
	if !ok || strings.Contains(name, "/") {
		return StreamName{}, Invalidf("escaped stream name %q: want exactly one slash", clip(s))
	}
	n := StreamName{Namespace: ns, Name: strings.ReplaceAll(name, "~", "/")}
	return n, n.Validate()
}

// Compare orders names by namespace, then name.
func (n StreamName) Compare(o StreamName) int {
	if c := strings.Compare(n.Namespace, o.Namespace); c != 0 {
		return c
	}
	return strings.Compare(n.Name, o.Name)
}

// Wide reports whether the stream's name is outside the rule of format level 1: it has more than
// [MaxNameLen] characters, an upper-case letter, or one of : @ = +.
func (n StreamName) Wide() bool { return IsWideName(n.Name) }

// IsWideName is [StreamName.Wide] for a valid stream or group name.
func IsWideName(name string) bool {
	for i := range len(name) {
		if isWideChar(name[i]) {
			return true
		}
	}
	return len(name) > MaxNameLen
}

// ValidateNamespace checks a namespace name. The error is an [ErrInvalid].
func ValidateNamespace(ns string) error { return nameRule{kind: "namespace"}.check(ns) }

// ValidateGroup checks the name of a consumer group. The error is an [ErrInvalid].
func ValidateGroup(group string) error { return nameRule{kind: "group", wide: true}.check(group) }

// ValidateNamePrefix checks that s is empty or has only the length and the characters that a
// stream name may have. The error is an [ErrInvalid] that calls s by the word what.
func ValidateNamePrefix(what, s string) error {
	if len(s) > MaxWideNameLen {
		return Invalidf("%s has %d bytes: names have at most %d", what, len(s), MaxWideNameLen)
	}
	return streamRule().checkCharacters(what, s)
}

// nameRule is the rule for one kind of name.
type nameRule struct {
	kind    string
	wide    bool
	slashes bool
}

func streamRule() nameRule { return nameRule{kind: "stream", wide: true, slashes: true} }

func (r nameRule) String() string {
	switch {
	case r.slashes:
		return `1 to 249 characters of A-Z a-z 0-9 . _ - : @ = +, in parts separated by "/"`
	case r.wide:
		return "1 to 249 characters of A-Z a-z 0-9 . _ - : @ = +"
	}
	return "1 to 200 characters of a-z 0-9 . _ -"
}

func (r nameRule) check(s string) error {
	switch {
	case s == "":
		return Invalidf("%s name is empty: use %s", r.kind, r)
	case len(s) > MaxWideNameLen, len(s) > MaxNameLen && !r.wide:
		return Invalidf("%s name %q is too long (%d bytes): use %s", r.kind, clip(s), len(s), r)
	}
	if r.firstInvalid(s) >= 0 {
		return r.checkCharacters(r.kind+" name", s)
	}
	for part := range strings.SplitSeq(s, "/") {
		if part == "" {
			return Invalidf("%s name %q has an empty part: use %s", r.kind, clip(s), r)
		}
		if part == "." || part == ".." {
			return Invalidf("%s name %q: %q may not be a part of a name", r.kind, clip(s), part)
		}
	}
	return nil
}

func (r nameRule) checkCharacters(what, s string) error {
	i := r.firstInvalid(s)
	if i < 0 {
		return nil
	}
	c, _ := utf8.DecodeRuneInString(s[i:])
	return Invalidf("%s %q: character %q at byte %d is not allowed: use %s", what, clip(s), c, i, r)
}

// firstInvalid returns the index of the first byte that the rule does not allow, or -1.
func (r nameRule) firstInvalid(s string) int {
	for i := range len(s) {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9', c == '.', c == '_', c == '-':
		case r.slashes && c == '/', r.wide && isWideChar(c):
		default:
			return i
		}
	}
	return -1
}

func isWideChar(c byte) bool {
	return 'A' <= c && c <= 'Z' || c == ':' || c == '@' || c == '=' || c == '+'
}

// clip bounds what an error repeats of hostile input.
func clip(s string) string {
	const most = 64
	if len(s) <= most {
		return s
	}
	return fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(s[:most], "?"), len(s))
}
