package table

import (
	"encoding/base64"
	"encoding/binary"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/varve-io/varve/meta"
)

// A request is stored in the header [meta.RequestHeader] as text:
//
//	16 characters  a hash of the request id, in base64
//	 8 characters  a hash of the operation's fields, in base64
//	 1 to 20       the sequence, in decimal
type request struct {
	id       requestID
	content  [8]byte
	sequence uint64
}

type requestID [16]byte

const (
	// clockTolerance is how far the verified clocks of two leaders may differ.
	clockTolerance  = meta.RequestLifetime - meta.RetryWindow
	requestLifetime = meta.RequestLifetime
	// maxRequests bounds the request ids that a shard remembers.
	maxRequests = 500_000
	// minRequests is how many ids a shard may remember although the broker's limit is reached, so
	// that one table cannot stop the writes to others.
	minRequests = 4096
	// requestCost is the memory that an id counts for.
	requestCost = 128
	// pruneInterval is the least time between two searches for expired requests.
	pruneInterval = 10 * time.Second
)

func requestOf(op *Op) (r request) {
	id := xxh3.HashString128(op.RequestID).Bytes()
	base64.RawURLEncoding.Encode(r.id[:], id[:12])

	fields := make([]byte, 0, 64)
	for _, n := range [...]uint64{uint64(op.Kind), xxh3.Hash(op.Key), xxh3.Hash(op.Value), uint64(op.Delta), uint64(op.TTL)} {
		fields = binary.LittleEndian.AppendUint64(fields, n)
	}
	if op.IfAbsent {
		fields = append(fields, 1)
	} else if op.IfVersion != nil {
		fields = binary.LittleEndian.AppendUint64(fields, xxh3.HashString(*op.IfVersion))
	}
	if op.KeepTTL {
		fields = append(fields, 2, 0) // No other combination of the optional fields has this length.
	}
	content := xxh3.Hash128(fields).Bytes()
	base64.RawURLEncoding.Encode(r.content[:], content[:6])
	r.sequence = op.Sequence
	return r
}

func (r *request) appendHeader(b []byte) []byte {
	return strconv.AppendUint(append(append(b, r.id[:]...), r.content[:]...), r.sequence, 10)
}

func parseRequest(header []byte) (r request, ok bool) {
	const fixed = len(r.id) + len(r.content)
	if len(header) <= fixed {
		return r, false
	}
	copy(r.content[:], header[copy(r.id[:], header):])
	r.sequence, ok = parseDecimal(header[fixed:])
	return r, ok
}

// parseDecimal is [strconv.ParseUint] for a header, which must not allocate when it fails.
func parseDecimal(b []byte) (n uint64, ok bool) {
	for _, c := range b {
		digit := uint64(c - '0')
		if digit > 9 || n > (1<<64-1-digit)/10 {
			return 0, false
		}
		n = n*10 + digit
	}
	return n, len(b) > 0
}

// answer is what a shard remembers of the newest request with some id.
type answer struct {
	content  [8]byte
	sequence uint64
	offset   meta.Offset
	sum      int64
	refusal  error // A refusal is not in the log, so only the leader that gave it remembers it.
	forget   instant
}

// answers are the recent answers of a shard.
type answers struct {
	byID   map[requestID]answer
	pruned instant
}

func (a *answers) find(id requestID, now instant) (answer, bool) {
	found, ok := a.byID[id]
	return found, ok && found.forget > now
}

// remember stores an answer, unless its id has a later one.
func (a *answers) remember(id requestID, next answer, now instant) {
	if now-a.pruned >= instant(pruneInterval) {
		a.prune(now)
	}
	// The margin is for the writes that a leader admitted in one round, or that the previous leader
	// had forgotten. Only plain appends can go beyond it.
	old, known := a.byID[id]
	if known && old.forget > now && old.sequence > next.sequence || !known && len(a.byID) >= 2*maxRequests {
		return
	}
	if a.byID == nil {
		a.byID = map[requestID]answer{}
	}
	a.byID[id] = next
}

// needPruning reports whether enough ids may have expired to be worth a search.
func (a *answers) needPruning(now instant) bool {
	return len(a.byID) >= minRequests && now-a.pruned >= instant(pruneInterval)
}

// admitsRequest reports whether the shard may remember another id. The caller has the turn.
func (l *leader) admitsRequest() bool {
	n := len(l.answers.byID)
	return n < minRequests || n < maxRequests && l.service.requestPool.Admits(l.namespace, requestCost)
}

func (a *answers) prune(now instant) {
	a.pruned = now
	for id, old := range a.byID {
		if old.forget <= now {
			delete(a.byID, id)
		}
	}
	if len(a.byID) == 0 {
		a.byID = nil // A map does not shrink.
	}
}
