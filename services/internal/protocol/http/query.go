package http

import (
	"net/url"

	"github.com/varve-io/varve/meta"
)

// query is the parameters of a URL. Unknown parameters are ignored, as the protocol requires.
type query struct {
	read   operation // What a GET request does.
	offset string    // Empty if it is missing.
	cursor uint64
	shard  *uint32
	format format // It replaces the format of the stream's type, unless it is 0.
	token  string
}

// parseQuery never quotes the whole query in an error, because it may hold a token.
func parseQuery(raw string) (query, error) {
	q := query{read: opRead}
	if raw == "" {
		return q, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return q, invalid("the query of the URL is malformed: percent-encode its values")
	}
	for _, name := range [...]string{"live", "offset", "cursor", "shard", "format", "token"} {
		switch given := values[name]; {
		case len(given) > 1:
			return q, invalid("parameter %s is given %d times: give it once", name, len(given))
		case len(given) == 1:
			if err := q.set(name, given[0]); err != nil {
				return q, err
			}
		}
	}
	return q, nil
}

func (q *query) set(name, value string) error {
	switch name {
	case "live":
		switch value {
		case "long-poll":
			q.read = opLongPoll
		case "sse":
			q.read = opSSE
		default:
			return invalid("live=%.20q is not valid: use long-poll or sse", value)
		}
	case "offset":
		if q.offset = value; value == "" {
			return invalid("the offset is empty: use -1 for the start, now for the end, or a value of %s", headerNextOffset)
		}
	case "cursor":
		q.cursor, _ = parseNumber(name, value) // A cursor only varies the URL, so any other text is ignored.
	case "shard":
		n, err := parseNumber(name, value)
		if err != nil || n >= meta.ShardLimit {
			return invalid("shard=%.20q is not valid: use a number from 0 to %d", value, meta.ShardLimit-1)
		}
		q.shard = new(uint32(n))
	case "format":
		switch value {
		case "records":
			q.format = formatRecords
		case "json":
			q.format = formatJSON
		default:
			return invalid("format=%.20q is not valid: use records or json, or omit the parameter", value)
		}
	case "token":
		q.token = value
	}
	return nil
}
