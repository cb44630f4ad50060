package batch

import (
	"strings"
	"time"
)

// A batch may hold any bytes as a header name and any number as a create time. Protobuf
// and JSON take only UTF-8, and times in the years 1 to 9999. These functions convert for them.

// The first and last millisecond of the years 1 to 9999, since 1970.
const firstPortableTime, lastPortableTime = -62135596800000, 253402300799999

// PortableTime is the time of ms milliseconds since 1970, or the nearest one in the years 1
// to 9999.
func PortableTime(ms int64) time.Time {
	return time.UnixMilli(min(max(ms, firstPortableTime), lastPortableTime))
}

// PortableName is a header name with U+FFFD in place of each run of bytes that is not UTF-8.
func PortableName(name string) string { return strings.ToValidUTF8(name, "\uFFFD") }
