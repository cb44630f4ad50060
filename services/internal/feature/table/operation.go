package table

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// The limits of an operation.
const (
	MaxKey       = 4096
	maxRequestID = 128
	maxTTL       = 100 * 365 * 24 * time.Hour
	// recordOverhead bounds the size of a record, with its headers, beyond its key and value.
	recordOverhead = 128
)

// The refusals of an operation. After any of them, the operation has changed nothing.
var (
	ErrKeyNotFound     = errors.New("key not found")
	ErrKeyExists       = errors.New("key exists")
	ErrVersionMismatch = errors.New("version mismatch")
	ErrNotCounter      = errors.New("not a counter")
	ErrOverflow        = errors.New("counter overflow")
	ErrFull            = errors.New("table is full")
)

// Kind says what an operation does.
type Kind int32

// The kinds.
const (
	Get Kind = iota + 1
	Put
	Delete
	Add

	expire // Deletes the key if it has expired. Only this package issues it.
)

// Op is an operation on one key.
type Op struct {
	Kind  Kind
	Key   []byte
	Value []byte        // For a put. Nil is the empty value.
	Delta int64         // For an add.
	TTL   time.Duration // For a put, 0 means no expiry. For an add, it keeps the key's expiry.
	// KeepTTL makes a put leave the expiry of an existing key as it is.
	KeepTTL bool

	IfAbsent  bool
	IfVersion *string
	// OverQuota, unless it is nil, refuses a delete of an absent key, which would take space and free none.
	OverQuota error

	// A write with a RequestID is applied once, however often it is sent within
	// [meta.RetryWindow]. Of the writes with one id, only the highest Sequence is remembered.
	RequestID string
	Sequence  uint64
}

// Result is the outcome of an [Op].
type Result struct {
	Err     error
	Version string
	Value   []byte        // For a get. It is shared and must not be changed.
	TTL     time.Duration // For a get: the time that the key has left, or 0 if it does not expire.
	Sum     int64         // For an add.
}

// Entry is a key and its value.
type Entry struct {
	Key, Value []byte // They are shared and must not be changed.
	Version    string
	TTL        time.Duration // The time that the key has left, or 0 if it does not expire.

	offset meta.Offset
	size   int // Of the value, before it is loaded.
}

// ValidateKey checks the length of a key.
func ValidateKey(key []byte) error {
	if len(key) == 0 || len(key) > MaxKey {
		return meta.Invalidf("the key has %d bytes: use 1 to %d", len(key), MaxKey)
	}
	return nil
}

func (op *Op) validate(c *Config) error {
	if err := ValidateKey(op.Key); err != nil {
		return err
	}
	maxValue := min(int(c.MaxRecordBytes), batch.MaxBatch-batch.HeaderSize-2*(recordOverhead+len(op.Key)))
	conditional := op.IfAbsent || op.IfVersion != nil
	switch {
	case op.Kind < Get || op.Kind > Add:
		return meta.Invalidf("operation kind %d is not valid: use get, put, delete or add", op.Kind)
	case !c.holds(op.Key):
		return meta.Invalidf("key %s belongs to shard %d, but the batch is for shard %d", quote(op.Key), batch.ShardOf(op.Key, int(c.Shards)), c.ID.Shard)
	case len(op.Value) > maxValue:
		return meta.Invalidf("the value has %d bytes: table %s takes at most %d", len(op.Value), c.ID.Stream, maxValue)
	case len(op.Value) > 0 && op.Kind != Put, op.Delta != 0 && op.Kind != Add:
		return meta.Invalidf("only a put takes a value, and only an add takes a delta")
	case op.KeepTTL && op.Kind != Put:
		return meta.Invalidf("only a put takes keep_ttl")
	case op.Kind == Get && conditional:
		return meta.Invalidf("a get takes no condition")
	case (op.Kind == Get || op.Kind == Delete) && (op.TTL != 0 || op.IfAbsent):
		return meta.Invalidf("only a put or an add takes a ttl or if_absent")
	case op.TTL != 0 && (op.TTL < time.Millisecond || op.TTL > maxTTL):
		return meta.Invalidf("ttl %v is out of range: use 1ms to 100 years", op.TTL)
	case op.IfAbsent && op.IfVersion != nil:
		return meta.Invalidf("both if_absent and if_version are set: a key that has a version is not absent")
	case len(op.RequestID) > maxRequestID:
		return meta.Invalidf("request id has %d bytes: the maximum is %d", len(op.RequestID), maxRequestID)
	case op.IfVersion != nil:
		_, err := ParseVersion(*op.IfVersion)
		return err
	}
	return nil
}

// quote returns a key as it appears in a message.
func quote(key []byte) string { return fmt.Sprintf("%.100q", key) }

// Version identifies one write. Its parts make it differ from the versions of a deleted table of
// the same name, and from those of writes that a restore has undone.
type Version struct {
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Shard       uint32
	Offset      meta.Offset
}

// String returns the form that clients see.
func (v Version) String() string {
	b := make([]byte, 0, 64)
	b = append(strconv.AppendUint(b, uint64(v.Incarnation), 16), '-')
	b = append(strconv.AppendUint(b, uint64(v.Lineage), 16), '-')
	b = append(strconv.AppendUint(b, uint64(v.Shard), 10), '-')
	return string(strconv.AppendUint(b, uint64(v.Offset), 10))
}

// ParseVersion is the inverse of [Version.String].
func ParseVersion(s string) (Version, error) {
	var n [4]uint64
	rest := s
	for i, base := range [...]int{16, 16, 10, 10} {
		var part string
		part, rest, _ = strings.Cut(rest, "-")
		n[i], _ = strconv.ParseUint(part, base, 64) // The comparison below finds every error.
	}
	v := Version{meta.Incarnation(n[0]), meta.Lineage(n[1]), uint32(n[2]), meta.Offset(n[3])}
	if v.String() != s || v.Offset > meta.MaxOffset {
		return Version{}, meta.Invalidf("%.100q is not a version: use one that a get, a put, a list or a watch returned", s)
	}
	return v, nil
}
