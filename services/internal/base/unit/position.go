package unit

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// PositionKind says how a [Position] names a place in a shard.
type PositionKind int

// The kinds of positions.
const (
	Earliest PositionKind = iota // the first record that is still stored
	Latest                       // the next record that will be appended
	AtOffset                     // the offset N
	FromEnd                      // N records before the end
	AtTime                       // the first record appended at or after Time
)

// Position is a place in a shard.
type Position struct {
	Kind PositionKind
	N    uint64
	Time time.Time
}

// ParsePosition parses "earliest" (or "start", "beginning", "oldest"), "latest" (or "end", "tail",
// "newest"), an offset, "-N" for N records before the end, or a time as [ParseTime] does.
func ParsePosition(text string, now time.Time) (Position, error) {
	s := strings.TrimSpace(text)
	switch strings.ToLower(s) {
	case "earliest", "start", "beginning", "oldest":
		return Position{Kind: Earliest}, nil
	case "latest", "end", "tail", "newest":
		return Position{Kind: Latest}, nil
	}
	if digits, negative := strings.CutPrefix(s, "-"); digits != "" && strings.Trim(digits, "0123456789") == "" {
		n, err := strconv.ParseUint(digits, 10, 64)
		switch {
		case err != nil:
			return Position{}, fmt.Errorf("%q is too large for an offset", text)
		case negative:
			return Position{Kind: FromEnd, N: n}, nil
		default:
			return Position{Kind: AtOffset, N: n}, nil
		}
	}
	t, err := ParseTime(text, now)
	if errors.Is(err, errNotTime) {
		err = fmt.Errorf("%q is not a position: write earliest, latest, an offset, -N for the last N records, or a time such as %s", text, TimeForms)
	}
	return Position{Kind: AtTime, Time: t}, err
}
