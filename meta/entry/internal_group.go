package entry

import (
	"strings"

	"github.com/varve-io/varve/meta"
)

// InternalGroup begins the name of a position that the brokers keep for themselves. No client can use such a
// name. It is of format level 4.
const InternalGroup = "~"

// ValidateStoredGroup checks the name of a stored position, which may be an internal one.
func ValidateStoredGroup(name string) error {
	return meta.ValidateGroup(strings.TrimPrefix(name, InternalGroup))
}
