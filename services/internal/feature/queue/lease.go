package queue

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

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

// lease is what a slot knows of its newest lease. The end of the lease is the slot's field until.
type lease struct {
	serial       uint64
	limit        meta.Micros // The lease cannot be extended beyond this time.
	storedMillis uint32      // The stored length of the lease, or 0 if the lease is not stored.
	unclaimed    bool        // No worker may hold the lease: it is inherited and was not used since.
}

func (l *lease) isStored() bool { return l.storedMillis != 0 }

// setStoredLength notes the length with which the lease is to be stored, and reports whether that needs an entry.
func (l *lease) setStoredLength(length time.Duration) (changed bool) {
	previous := l.storedMillis
	l.storedMillis = uint32(length.Milliseconds())
	return l.storedMillis != previous
}

// claim notes a request with a valid receipt, which shows that a worker holds the lease.
func (l *lease) claim() { l.unclaimed = false }

// leaseSet grants, extends and ends the leases of one term, and decides which receipts are valid. It does not decide
// what becomes of a record after its lease, or which entry stores a lease.
//
// It owns the serials, the lengths of leases and the memory of settled ones. Of a slot, it owns the [lease], the
// change to the state leased, and the field until in that state. The caller gives a new state to each slot whose
// lease has ended.
//
// Invariants:
//   - count is the number of leased slots. Each grant or inherit is followed by at most one settle or expire.
//   - Each granted serial is higher than the one before.
//   - No lease ends before deadline, and none ends after its limit.
type leaseSet struct {
	term Term
	salt uint64

	length      time.Duration // Of a lease, and of an extension that names no other.
	jobTimeout  time.Duration // It is 0 if there is none.
	maxAttempts uint16

	count      int
	lastSerial uint64
	deadline   meta.Micros

	// The settled leases by serial, in two generations.
	settled, older map[uint64]settledLease

	mutations mutations
}

func newLeaseSet(term Term, salt uint64, mutations mutations) leaseSet {
	return leaseSet{
		term:      term,
		salt:      salt,
		deadline:  never,
		settled:   map[uint64]settledLease{},
		mutations: mutations,
	}
}

// configure applies the committed settings of the queue. Existing leases keep their ends and limits.
func (ls *leaseSet) configure(settings entry.QueueSettings) {
	ls.length = millis(settings.LeaseMillis)
	if push := settings.Options.Push; push.URL != "" { // A call may go on in the receiver after its broker has failed.
		ls.length = max(ls.length, millis(push.TimeoutMillis)+timeoutGrace)
	}
	ls.jobTimeout = millis(settings.Options.TimeoutMillis)
	ls.maxAttempts = settings.MaxAttempts
}

// firstLength returns how long a lease lasts unless it is extended.
func (ls *leaseSet) firstLength() time.Duration {
	if ls.jobTimeout == 0 {
		return ls.length
	}
	return min(ls.length, ls.jobTimeout+timeoutGrace)
}

// timeLimit returns how far a lease that began at some time can be extended.
func (ls *leaseSet) timeLimit(began meta.Micros, s *slot) meta.Micros {
	if ls.jobTimeout == 0 {
		return never
	}
	limit := began + micros(ls.jobTimeout+timeoutGrace)
	if s.mustRunAlone(ls.maxAttempts) {
		limit += micros(aloneGrace)
	}
	return limit
}

// minNextSerial returns a lower bound of the serials that are granted from now on.
func (ls *leaseSet) minNextSerial(now meta.Micros) uint64 { return max(ls.lastSerial+1, serialAt(now)) }

// grant leases a slot. The receipt does not name the shard.
func (ls *leaseSet) grant(now meta.Micros, s *slot) Receipt {
	ls.lastSerial = max(ls.lastSerial+1, serialAt(now)+ls.salt)
	s.lease = lease{serial: ls.lastSerial, limit: ls.timeLimit(now, s)}
	ls.begin(s, now+micros(ls.firstLength()))
	return Receipt{Lineage: ls.term.Lineage, Epoch: ls.term.Epoch, Offset: s.offset, Attempt: s.failures + 1, Serial: s.lease.serial}
}

// inherit takes over the lease of a slot from a stored hold. The lease starts again, because its extensions are not stored.
func (ls *leaseSet) inherit(now meta.Micros, s *slot, hold entry.Hold) {
	serial := hold.Serial + uint64(s.offset-hold.First)
	granted := grantTime(serial)
	length := micros(millis(hold.Millis))
	originalLimit := ls.timeLimit(min(granted, now), s)
	s.lease = lease{
		serial:       serial,
		limit:        max(originalLimit, now+micros(ls.firstLength())),
		storedMillis: hold.Millis,
		unclaimed:    true,
	}
	ls.begin(s, now+length)
}

func (ls *leaseSet) begin(s *slot, until meta.Micros) {
	s.state = leased
	ls.count++
	ls.setEnd(s, until)
}

func (ls *leaseSet) setEnd(s *slot, until meta.Micros) {
	s.until = min(until, s.lease.limit)
	ls.watch(s)
}

// watch makes the deadline cover a leased slot.
func (ls *leaseSet) watch(s *slot) { ls.deadline = min(ls.deadline, s.until) }

// resetDeadline forgets the deadline. The caller then calls watch for each slot that stays leased.
func (ls *leaseSet) resetDeadline() { ls.deadline = never }

// accepts reports whether a receipt names the lease of a leased slot, and that lease has not run out.
func (ls *leaseSet) accepts(now meta.Micros, s *slot, r Receipt) bool {
	if ls.mutations.anyReceipt {
		return true
	}
	sameLease := r.Lineage == ls.term.Lineage && r.Serial == s.lease.serial && r.Attempt == s.failures+1
	return sameLease && now < s.until
}

// extend moves the end of a lease, at most to its limit. It returns the requested length, or for 0 that of the queue.
func (ls *leaseSet) extend(now meta.Micros, s *slot, requested time.Duration) time.Duration {
	length := cmp.Or(requested, ls.length)
	if !ls.mutations.expireEarly {
		ls.setEnd(s, now+micros(length))
	}
	return length
}

// settle ends a lease at the request of its worker, and remembers the request.
func (ls *leaseSet) settle(r Receipt, action Action) {
	ls.count--
	if len(ls.settled) >= remembered {
		ls.older = ls.settled
		ls.settled = make(map[uint64]settledLease, remembered)
	}
	ls.settled[r.Serial] = settledLease{offset: r.Offset, action: action}
}

// wasSettled reports whether a request repeats one that has ended a lease in this term.
func (ls *leaseSet) wasSettled(r Receipt, action Action) bool {
	if r.Lineage != ls.term.Lineage {
		return false
	}
	request := settledLease{offset: r.Offset, action: action}
	return ls.settled[r.Serial] == request || ls.older[r.Serial] == request
}

// settledCount returns the number of settled leases that are remembered.
func (ls *leaseSet) settledCount() int { return len(ls.settled) + len(ls.older) }

// expiry says why a lease has ended without a settlement.
type expiry uint8

const (
	expiredUnclaimed  expiry = iota // No worker may have had the record.
	expiredUnextended               // The worker did not extend the lease in time.
	expiredAtLimit                  // The job has used up its timeout.
)

// expire ends a lease that its worker has not settled.
func (ls *leaseSet) expire(s *slot) expiry {
	ls.count--
	if s.lease.unclaimed {
		return expiredUnclaimed
	}
	if s.until == s.lease.limit {
		return expiredAtLimit
	}
	return expiredUnextended
}
