package kafka

import "fmt"

// The reasons for which the broker closes a connection, as its metric names them.
const (
	reasonMalformed       = "malformed"
	reasonTooLarge        = "too_large"
	reasonUnsupported     = "unsupported"
	reasonUnauthenticated = "unauthenticated"
	reasonMemory          = "memory"
	reasonSlow            = "slow"
	reasonLimit           = "connection_limit"
	reasonNotMember       = "not_member"
	reasonRefused         = "refused" // The protocol has no other way to report the request's error.
	reasonPanic           = "panic"
)

// closure is an error for which the broker closes a connection.
type closure struct{ reason, text string }

func closef(reason, format string, args ...any) *closure {
	return &closure{reason, fmt.Sprintf(format, args...)}
}

func (c *closure) Error() string { return c.text }

var (
	errNotMember       = closef(reasonNotMember, "the broker is not a member of a cluster that serves Kafka clients")
	errConnectionLimit = closef(reasonLimit, "the broker has reached its limit of Kafka connections: raise its limit on open files")
	errSlowLogin       = closef(reasonSlow, "the client did not send a request, or did not log in, within %s", loginTimeout)
	errSlowRequest     = closef(reasonSlow, "the request arrived too slowly")
	errSlowResponse    = closef(reasonSlow, "the client accepted the response too slowly")
	errMalformed       = closef(reasonMalformed, "the request is malformed")
)
