// Package record converts between records and the text formats of the command line.
//
// A [Decoder] splits its input into lines and turns each line into a record. An [Encoder]
// does the reverse. The package makes no calls to a server and starts no goroutines.
//
// Invariants:
//   - Decoding the [NDJSON] form of a record gives the same key, value, headers and create
//     time, byte for byte. An absent field stays distinct from an empty one.
//   - A [LineError] concerns one line only: the decoder continues with the next line.
//   - A decoder's memory is bounded, however long a line is.
//   - A decoder returns a line as soon as its end arrives; it never waits for more input.
package record

// Format is a text format of records.
type Format string

// The formats.
const (
	Lines  Format = "lines"  // one value on each line
	NDJSON Format = "ndjson" // one JSON object on each line, with text as text
	JSON   Format = "json"   // one Record message of the API on each line, with all bytes in base64
	Raw    Format = "raw"    // values without separators; as input, a single record
)
