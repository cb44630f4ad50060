// Package crc sums bytes with CRC-32C (Castagnoli), as batches, entries and frames do,
// and makes the sum of a whole from those of its parts, so that bytes which were summed
// once need not be gone through again.
//
// All functions are safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package crc
