// Package unit parses and prints the quantities that people type and read: durations, sizes,
// times, positions in a stream, and counts.
//
// Flags, environment variables and configuration files all use these parsers, so a value means
// the same everywhere. Input that has no clear meaning is refused, and the error shows how to
// write it. [Duration] and [Size] print text that parses back to the same value.
//
// The package does no I/O and never reads the clock.
package unit
