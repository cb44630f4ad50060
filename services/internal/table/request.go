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
	// requestLifetime allows for the difference between the clocks of two leaders.
	requestLifetime = meta.RetryWindow + 2*time.Minute
	// maxRequests bounds the request ids that a shard remembers.
	maxRequests = 500_000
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

// full reports whether a new id must be refused.
func (a *answers) full(now instant) bool {
	if len(a.byID) >= maxRequests && now-a.pruned >= instant(pruneInterval) {
		a.prune(now)
	}
	return len(a.byID) >= maxRequests
}

func (a *answers) prune(now instant) {
	a.pruned = now
	for id, old := range a.byID {
		if old.forget <= now {
			delete(a.byID, id)
		}
	}
}
