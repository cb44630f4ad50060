package replica

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// Config is what one replica is told at its birth. It never changes; what may
// change (members, epoch, level) comes as an [Assignment].
type Config struct {
	Shard  meta.ShardID
	Self   meta.Member    // this broker and the storage id of its directory
	Boot   meta.BootNonce // of this process; an epoch granted to another boot is not ours
	Expiry time.Duration  // log age after which a silent producer is forgotten; default 7 days. Stored when the shard is formed, then fixed
	Limits Limits
	Twins  Twins
}

// Prepared is a Config with its defaults, to make many replicas of. Safe for
// concurrent use.
type Prepared struct{ cfg Config }

// Prepare fills in the defaults. Shard does not matter.
func (c Config) Prepare() *Prepared { return &Prepared{c.withDefaults()} }

// Limits bound what a replica keeps. Zero values mean the defaults.
type Limits struct {
	// TableSoft is the encoded size of the producers, in bytes, from which
	// new producers are refused. Default 3 MiB.
	TableSoft int
	// TableHard is the size from which even a known producer is refused while its
	// window would still grow. Default 4.5 MiB, so that a mark's payload fits.
	TableHard int
	// Groups is the encoded size, in bytes, beyond which the positions and queues of groups may not
	// grow. Default 1.25 MiB.
	Groups int
	// Marks is the most archive marks that may wait for their manifest. Default 64.
	Marks int
	// Pending is the most entries above the commit mark. Default 65536; a
	// proposal beyond it is refused and may be tried again.
	Pending int
	// Resend is how many ticks an unanswered message waits before it is sent
	// again. Default 3.
	Resend int
	// HoldCommit lets the commit mark of batches and positions travel with the next entry or the
	// next tick. By default it has a message of its own, for whose answer the next entry waits.
	HoldCommit bool
}

const (
	defaultExpiry    = 7 * 24 * time.Hour
	defaultTableSoft = 3 << 20
	defaultTableHard = 4608 << 10
	defaultGroups    = 1280 << 10
	groupReserve     = 320 << 10 // The space in a mark that the producers cannot take from the groups.
	maxMarks         = 1024
)

func (c Config) withDefaults() Config {
	if c.Expiry <= 0 {
		c.Expiry = defaultExpiry
	}
	orElse(&c.Limits.TableSoft, defaultTableSoft)
	orElse(&c.Limits.TableHard, defaultTableHard)
	orElse(&c.Limits.Groups, defaultGroups)
	orElse(&c.Limits.Marks, 64)
	orElse(&c.Limits.Pending, 1<<16)
	orElse(&c.Limits.Resend, 3)
	c.Limits.TableHard = min(c.Limits.TableHard, defaultTableHard)
	c.Limits.Marks = min(c.Limits.Marks, maxMarks)
	return c
}

func orElse(n *int, value int) {
	if *n <= 0 {
		*n = value
	}
}

// Twins switch single rules off, for tests that show that the rule is needed.
// Each is read at exactly one place. The zero value is the real thing.
type Twins struct {
	CountUnsynced    bool // E2: the leader counts itself before its writes are durable
	CountStrangers   bool // E28, D8: a stranger's answer counts
	CommitByCopies   bool // E22: inherited entries commit by copies alone
	BestByLSN        bool // E22: the best log is the longest one
	MajorityShort    bool // E18: a majority is one short
	CountUnadopted   bool // E19: a follower counts by its end alone
	VectorTooEarly   bool // E7: the leader sends its vector without the opening entry
	ResumeEpoch      bool // E24: an epoch granted to another boot is taken up
	TruncateAdopted  bool // E29: a copy truncates for a leader it has adopted
	MarkUnadopted    bool // E30: a commit mark is believed before adoption
	DuplicateAtOnce  bool // E31: a duplicate is answered before the first is committed
	ConditionFirst   bool // E31: the expected offset is judged before the duplicate
	BaseOverwrites   bool // E32: a base sets the promise back
	FoldOverlay      bool // W11: a checkpoint folds what is not committed
	ArchiveToEnd     bool // T2: a seal ends at the log's end, not at the commit mark
	StateOfNow       bool // T12: a seal's state is that of the log's end
	MatchByName      bool // N10: a message's incarnation and lineage are not looked at
	ReplacePair      bool // E8: an opening entry right after another adds no pair
	LowerEpochs      bool // E16: entries of a lower epoch are taken after a promise
	PromiseUnwritten bool // E20: a fence is answered before the promise is durable
	IgnoreInstance   bool // E33: an answer is taken whatever copy gave it
	IgnoreBoot       bool // D10: an answer is taken whatever boot gave it
	OldMajority      bool // E23: an open change asks the old members alone
	NewMajority      bool // E23: an open change asks the next members alone
	AbortUnknown     bool // E26: a transaction whose outcome is unknown counts as lost
	NoCatchUp        bool // E27: members change at once
	TrustCursor      bool // D4: a copy counts on after its broker was found to hold another
	AnyStorage       bool // D5, D7, D11: a member is known by its broker, whatever storage it has
	LateAnswers      bool // D9: a promise is taken from a boot that is known to be over
	MarkOnce         bool // E15: a commit mark is sent once
	EndBeforeStop    bool // E16: a fence answer's end leaves out what is still being written
	WrittenIsAll     bool // E21: a finished write makes all that was given to the log durable
	ForgetStranger   bool // E28: a copy that begins afresh is no stranger
	CountLeaving     bool // E33: a newcomer counts though its broker may still forget the copy
	LevelAtMark      bool // E27: the next members need what is known to be committed, not the opening entry
	AssumeForgotten  bool // C3: a relaxed batch from before the remembered ones counts as a duplicate
}
