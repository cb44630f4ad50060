package transaction

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

const (
	// LogName is the name of the internal stream, and Partitions its number of shards.
	LogName, Partitions = "transactions", 16
	// DefaultMaxTimeout is the default of [Options.MaxTimeout].
	DefaultMaxTimeout = 15 * time.Minute

	maxIDBytes = 1024
	// maxIDs bounds the ids of a namespace.
	maxIDs = 100_000
	// maxStateBytes bounds the state of one id, and so the shards of a transaction.
	maxStateBytes = 1 << 20
	// An id expires when it has been idle for this long.
	idleExpiry, temporaryExpiry = 7 * 24 * time.Hour, 10 * time.Minute
)

// The errors that Kafka's protocol tells apart. A fenced producer gets a [meta.ErrProducerFence].
var (
	ErrState   = meta.Invalidf("the request does not fit the state of the transaction")
	ErrTimeout = meta.Invalidf("the timeout is not valid")
	// ErrUnknownProducer fences a producer that no other has replaced.
	ErrUnknownProducer = meta.Errorf(meta.ErrProducerFence, "the producer is not known")
	// ErrForgotten says that the id does not exist, so its producer may take it again.
	ErrForgotten = meta.Errorf(ErrUnknownProducer, "the id is not known")
	// ErrFinishing says that some shard does not have the outcome of the id's last transaction yet.
	ErrFinishing = meta.Errorf(meta.ErrConflict, "the transaction is decided, but has not reached all of its shards: try again")
)

// Name is a transactional id.
type Name struct {
	Namespace string `json:"namespace"`
	ID        string `json:"id"`
}

// ParseName parses "namespace/id".
func ParseName(text string) (Name, error) {
	namespace, id, _ := strings.Cut(text, "/")
	if id == "" || len(id) > maxIDBytes || !utf8.ValidString(id) || strings.ContainsFunc(id, unicode.IsControl) {
		return Name{}, meta.Invalidf("transactional id %.80q is not valid: after the namespace, use 1 to %d bytes of UTF-8 without control characters",
			text, maxIDBytes)
	}
	return Name{namespace, id}, meta.ValidateNamespace(namespace)
}

// Full returns the text that [ParseName] takes.
func (n Name) Full() string { return n.Namespace + "/" + n.ID }

// String shortens a long id, for messages.
func (n Name) String() string {
	if short := fmt.Sprintf("%.128s", n.ID); short != n.ID {
		n.ID = short + "..."
	}
	return n.Full()
}

// PartitionOf returns the partition of a namespace. It must never change.
func PartitionOf(namespace string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(namespace)) // A hash never fails.
	return h.Sum32() >> 8 % Partitions
}

// Phase is how far a transaction is.
type Phase string

// The phases.
const (
	Empty      Phase = "empty" // The id has had no transaction.
	Open       Phase = "open"
	Committing Phase = "committing"
	Aborting   Phase = "aborting"
	Committed  Phase = "committed"
	Aborted    Phase = "aborted"
)

// Unfinished reports whether a shard may still wait for the outcome.
func (p Phase) Unfinished() bool { return p == Open || p.finishing() }

func (p Phase) finishing() bool { return p == Committing || p == Aborting }
func (p Phase) commits() bool   { return p == Committing || p == Committed }

// Participant is a shard that takes part in a transaction.
type Participant struct {
	Stream      string           `json:"stream"` // Within the namespace.
	Incarnation meta.Incarnation `json:"incarnation"`
	Shard       uint32           `json:"shard,omitempty"`
	Lineage     meta.Lineage     `json:"lineage,omitempty"` // It is 0 until the shard's leader has asked.
	Appends     bool             `json:"appends,omitempty"`
	Consumes    bool             `json:"consumes,omitempty"`
}

// In returns the id of the shard.
func (p Participant) In(namespace string) meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: namespace, Name: p.Stream}, Incarnation: p.Incarnation, Shard: p.Shard}
}

// Transaction is the current or last transaction of an id.
type Transaction struct {
	Phase        Phase                `json:"phase"`
	By           participant.Producer `json:"by,omitzero"`
	Number       entry.Stamp          `json:"number,omitzero"`
	Decided      entry.Stamp          `json:"decided,omitzero"`
	Finished     meta.Lineage         `json:"finished,omitempty"` // Of the log, when all shards had the outcome.
	Began        meta.Micros          `json:"began,omitempty"`
	Archive      bool                 `json:"archive,omitempty"`
	Participants []Participant        `json:"participants,omitempty"` // Sorted, and never changed in place.
}

// endMarker returns the marker of a decided transaction.
func (t *Transaction) endMarker() participant.Marker {
	m := participant.Marker{Op: participant.Abort, Producer: t.By, Number: t.Number, At: t.Decided}
	if t.Phase.commits() {
		m.Op = participant.Commit
	}
	return m
}

// Settings are what a producer asks for when it takes an id.
type Settings struct {
	Timeout   time.Duration `json:"timeout"`
	Archive   bool          `json:"archive,omitempty"`
	Temporary bool          `json:"temporary,omitempty"`
}

// cause says why the epoch of an id was raised.
type cause string

const (
	byInit     cause = "init"
	byCommit   cause = "commit"
	byAbort    cause = "abort"
	byTimeout  cause = "timeout"
	byOperator cause = "operator"
	byLoss     cause = "loss"
)

// forced describes the causes that abort a transaction without its producer. It is empty for the others.
func (c cause) forced() string {
	switch c {
	case byTimeout:
		return "it was open for longer than its timeout"
	case byOperator:
		return "an operator asked for that"
	case byLoss:
		return "one of its shards may have lost records"
	}
	return ""
}

// State is what the coordinator keeps of an id.
type State struct {
	Name
	Settings
	Lineage  meta.Lineage         `json:"lineage"` // Of the log, when Producer was given out.
	Producer participant.Producer `json:"producer"`
	// Previous is the same client's earlier producer, whose last request may be repeated. Cause is empty if there is none.
	Previous participant.Producer `json:"previous,omitzero"`
	Cause    cause                `json:"cause,omitempty"`
	Used     meta.Micros          `json:"used"`
	Last     Transaction          `json:"last"`
	// Earlier has the streams of the transaction before, until the last one has finished with a shard.
	Earlier []Participant `json:"earlier,omitempty"`
}

// Guarded returns the shards on whose streams the id's producer needs rights.
func (s *State) Guarded() []Participant {
	return slices.Concat(s.Earlier, s.Last.Participants)
}

// cost estimates the state's memory. An unfinished transaction also needs copies, records and a finisher.
func (s *State) cost() int {
	if s == nil || s.Last.Phase.Unfinished() {
		return s.size()
	}
	n, stream := 400+len(s.Namespace)+len(s.ID), ""
	for _, p := range s.Guarded() {
		n += 48
		if p.Stream != stream {
			n, stream = n+len(p.Stream), p.Stream
		}
	}
	return n
}

// compacted returns a copy of sorted participants without spare capacity, in which the shards of a stream share its name.
func compacted(all []Participant) []Participant {
	all = slices.Clone(all)
	for i := 1; i < len(all); i++ {
		if all[i].Stream == all[i-1].Stream {
			all[i].Stream = all[i-1].Stream
		}
	}
	return all
}

// size bounds the state's record.
func (s *State) size() int {
	if s == nil {
		return 0
	}
	n := 512 + len(s.Namespace) + len(s.ID)
	for _, p := range s.Guarded() {
		n += 128 + len(p.Stream)
	}
	return n
}

// Guard returns an error unless the caller has the rights that a transaction needed. It does no I/O.
type Guard func(*State) error

// Caller is a producer that makes a request.
type Caller struct {
	Name     Name
	Producer participant.Producer
	Guard    Guard
}

// Init asks for a producer.
type Init struct {
	Caller
	Settings
	Renew bool // The caller names its producer, and must not fence another.
}

// Join adds shards to the caller's transaction, which it opens if necessary.
type Join struct {
	Caller
	Participants []Participant
	Archive      bool
	Verify       bool // Fail with [ErrState] unless the transaction has the shards already.
}

// End decides the caller's transaction.
type End struct {
	Caller
	Commit bool
	Renew  bool // Raise the epoch, so that no late request can reach the next transaction.
	// RefuseEmpty fails a commit with [ErrState] if no transaction has begun.
	RefuseEmpty bool

	archived []Participant
}
