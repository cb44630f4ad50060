package queue

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the part of a machine that grants, stores, inherits and ends leases.

// remembered is the least number of settled leases whose requests a machine recognizes when they
// are repeated.
const remembered = 1 << 14

// timeoutGrace is how long after the job timeout a lease may last, so that the worker can stop the job and
// report it. A record that must run alone gets aloneGrace more, because it waits for the worker's other jobs.
const timeoutGrace, aloneGrace = 2 * time.Second, time.Minute

// The serial of a lease begins with the millisecond in which it was granted, so the serials of all shards
// can be compared. Its low bits count up from the machine's random salt.
const serialBits, maxSalt = 21, 1 << 20

func serialAt(t meta.Micros) uint64       { return uint64(t/1000) << serialBits }
func grantTime(serial uint64) meta.Micros { return meta.Micros(serial>>serialBits) * 1000 }

type settledLease struct {
	offset meta.Offset
	action Action
}

// timeLimit returns how far a lease that began at some time can be extended.
func (m *machine) timeLimit(began meta.Micros, s *slot) meta.Micros {
	ms := m.settings.Options.TimeoutMillis
	if ms == 0 {
		return never
	} else if m.alone(s.offset) {
		began += micros(aloneGrace)
	}
	return began + meta.Micros(ms)*1000 + micros(timeoutGrace)
}

// firstLease returns how long a lease lasts unless it is extended.
func (m *machine) firstLease() time.Duration {
	lease, timeout := millis(m.settings.LeaseMillis), millis(m.settings.Options.TimeoutMillis)
	if timeout == 0 {
		return lease
	}
	return min(lease, timeout+timeoutGrace)
}
