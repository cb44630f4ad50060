package run

import (
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/unit"
)

// Bytes is a size that flags and files give as "256MiB", "1 GB" or "4096". It is never negative.
type Bytes int64

// String prints the size exactly, in a form that Set accepts.
func (b Bytes) String() string {
	if b == 0 {
		return "0" // The help omits a default of "0".
	}
	return unit.Size(b)
}

// Set implements [pflag.Value].
func (b *Bytes) Set(s string) error {
	n, err := unit.ParseSize(s)
	if err == nil {
		*b = Bytes(n)
	}
	return err
}

// Type implements [pflag.Value].
func (b *Bytes) Type() string { return "size" }

// BytesVar binds a size to a flag.
func BytesVar(flags *pflag.FlagSet, p *Bytes, name string, value Bytes, usage string) {
	*p = value
	flags.Var(p, name, usage)
}
