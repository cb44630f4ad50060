package workload

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"

	"go.yaml.in/yaml/v3"
)

// Bytes is a number of bytes. In a file it may have a unit: 100, 100B, 64KiB, 1GB.
type Bytes int64

// UnmarshalYAML reads a number with or without a unit.
func (b *Bytes) UnmarshalYAML(node *yaml.Node) error {
	n, err := ParseBytes(node.Value)
	if err != nil {
		return fmt.Errorf("line %d: %w", node.Line, err)
	}
	*b = n
	return nil
}

// The limits of a value's size. The smallest has room for what verification needs.
const (
	MinSize Bytes = 32
	MaxSize Bytes = 1 << 20
)

// Size is how large values are. In a file, a single number stands for a fixed size.
type Size struct {
	Min Bytes `yaml:"min"`
	Max Bytes `yaml:"max"`
	// Distribution is "uniform" (default) or "log-uniform", where each doubling is as likely
	// as the next: many small values and a few large ones.
	Distribution string `yaml:"distribution,omitempty"`
}

// Fixed is the size of values that all have n bytes.
func Fixed(n Bytes) Size { return Size{Min: n, Max: n} }

// sizeFields is Size without its methods.
type sizeFields Size

// UnmarshalYAML reads a number or a mapping. Unlike the form that takes a node, this one
// keeps the decoder strict.
func (s *Size) UnmarshalYAML(decode func(any) error) error {
	if decode(new(string)) != nil {
		return decode((*sizeFields)(s))
	}
	err := decode(&s.Min)
	s.Max = s.Min
	return err
}

// MarshalYAML writes a fixed size as a number.
func (s Size) MarshalYAML() (any, error) {
	if s.Min == s.Max {
		return s.Min, nil
	}
	return sizeFields(s), nil
}

// Draw picks a size, in bytes.
func (s *Size) Draw(random *rand.Rand) int {
	switch {
	case s.Min == s.Max:
		return int(s.Min)
	case s.Distribution == "log-uniform":
		return int(float64(s.Min) * math.Pow(float64(s.Max)/float64(s.Min), random.Float64()))
	}
	return int(s.Min) + random.IntN(int(s.Max-s.Min)+1)
}

// Mean is the average of what Draw picks.
func (s *Size) Mean() Bytes {
	if s.Min < s.Max && s.Distribution == "log-uniform" {
		return Bytes(float64(s.Max-s.Min) / math.Log(float64(s.Max)/float64(s.Min)))
	}
	return (s.Min + s.Max) / 2
}

func (s *Size) validate() error {
	return errors.Join(
		cmp.Or(between("size", s.Min, MinSize, MaxSize), between("size.max", s.Max, s.Min, MaxSize)),
		oneOf("size.distribution", cmp.Or(s.Distribution, "uniform"), "uniform", "log-uniform"))
}
