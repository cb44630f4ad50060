package table

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// Host is the broker as a [Service] sees it.
type Host interface {
	// Lead makes this broker the leader of a shard. It returns equal values throughout a term.
	// The error is a [meta.NotLeader] if another broker leads the shard.
	Lead(ctx context.Context, id meta.ShardID) (Shard, error)
	// EarliestTime returns a time that has certainly come, and reports whether the wall clock is verified.
	EarliestTime() (_ meta.Micros, verified bool)
	// LikelyTime returns the best estimate of the time.
	LikelyTime() meta.Micros
}

// Shard is a shard during one term of this broker's leadership.
type Shard interface {
	// Context ends with the term.
	Context() context.Context
	// Lineage returns the shard's lineage.
	Lineage() meta.Lineage
	// Go runs f in a goroutine that the broker owns.
	Go(f func())

	// Confirm checks with a majority of the replicas that the term has not ended.
	Confirm(ctx context.Context) error
	// Ends returns the committed ends that this broker knows.
	Ends() reader.Ends
	// Open returns a cursor on the committed records.
	Open(ctx context.Context) (Cursor, error)
	// Wait returns when the shard has a record at the offset, or when ctx ends.
	Wait(ctx context.Context, offset meta.Offset) error

	// Append stores a batch if expected is the next offset, and otherwise fails with a
	// [meta.ConditionFailed]. It calls proposed once the batch has its place in the log.
	Append(ctx context.Context, batch []byte, expected meta.Offset, proposed func()) (appendTime meta.Micros, err error)
	// Drain returns when the entries that are in the log now are committed.
	Drain(ctx context.Context) error
	// Hold makes other appends wait until release is first called.
	Hold() (release func())
}

// Cursor is the part of a [reader.Cursor] that a table uses.
type Cursor interface {
	Read(ctx context.Context, from meta.Offset, maxBytes int) (reader.Page, error)
	Spread(ctx context.Context, offsets []meta.Offset, read func(ctx context.Context, from, to int) error) error
	Archived(from meta.Offset) bool
	Release()
	Close()
}

// Config describes one shard of a table.
type Config struct {
	ID                   meta.ShardID
	Shards               uint32
	catalog.StreamConfig // The settings that are in effect.
}

// holds reports whether a key can be part of the shard's table.
func (c *Config) holds(key []byte) bool {
	return len(key) > 0 && len(key) <= MaxKey && (c.Shards == 1 || batch.ShardOf(key, int(c.Shards)) == c.ID.Shard)
}

// CheckKey returns an error if the table would ignore a record with this key in this shard.
func (c *Config) CheckKey(key []byte) error {
	switch {
	case c.holds(key):
		return nil
	case len(key) == 0 || len(key) > MaxKey:
		return meta.Invalidf("the key has %d bytes: table %s takes keys of 1 to %d", len(key), c.ID.Stream, MaxKey)
	}
	return meta.Invalidf("key %s belongs to shard %d of table %s, not to shard %d: use the murmur2 partitioner, as in kcat -X partitioner=murmur2_random",
		quote(key), batch.ShardOf(key, int(c.Shards)), c.ID.Stream, c.ID.Shard)
}

// Options configure a [Service]. Only Memory and Accounts are optional.
type Options struct {
	Host Host
	Now  func() time.Time // Gives the create time of records.
	// Views is [batch.Codec.Views], which the caller may bound in its use of memory.
	Views func(data []byte, each func(*batch.View) bool) error
	// Memory limits the keys of all indexes of a namespace, as [Config.IndexBytes] does for one. The
	// request ids may take as much again. Namespaces share both limits as a [share.Pool]. Zero means no limit.
	Memory int64
	// Accounts is charged for the keys, the request ids and the cache of values.
	Accounts *memory.Controller
}

// Service runs the operations on the table shards that one broker leads. It is safe for concurrent use.
type Service struct {
	opts    Options
	began   time.Time
	codec   batch.Codec
	cache   cache
	metrics metrics
	bytes   atomic.Int64 // The cost of the keys in all indexes.
	// These hold the cost of the keys, and of the request ids that shards remember.
	keyPool, requestPool share.Pool
	// reserved is the cost of the keys for which builds have made space on an estimate.
	reserved atomic.Int64
	builds   chan struct{} // Holds a token for each build that no client waits for.

	mu      sync.Mutex
	leaders map[Shard]*leader
	created uint64 // The number of leaders so far.
}

// New returns a service. It starts no goroutine.
func New(o Options) *Service {
	s := &Service{opts: o, began: time.Now(), leaders: map[Shard]*leader{}, builds: make(chan struct{}, 2)}
	s.keyPool.Limit, s.requestPool.Limit = o.Memory, o.Memory
	s.keyPool.Account = o.Accounts.Account(memory.TableKeys)
	s.requestPool.Account = o.Accounts.Account(memory.RequestIDs)
	s.cache.account = cmp.Or(o.Accounts.Account(memory.TableCache), memory.NewAccount(defaultCacheBytes))
	s.cache.account.ShrinkWith(s.cache.shrink)
	s.metrics.init(s)
	return s
}

// Memory returns what the keys and the request ids of a namespace hold on this broker.
func (s *Service) Memory(namespace string) (keys, requests share.Usage) {
	return s.keyPool.Usage(namespace), s.requestPool.Usage(namespace)
}

func (s *Service) now() instant { return instant(time.Since(s.began)) + 1 }

// lead returns the state of a shard's current term.
func (s *Service) lead(ctx context.Context, c *Config) (*leader, error) {
	shard, err := s.opts.Host.Lead(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	return s.leaderOf(shard, c), nil
}

func (s *Service) leaderOf(shard Shard, c *Config) *leader {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.leaders[shard]
	if l == nil {
		s.created++
		l = &leader{service: s, shard: shard, namespace: c.ID.Stream.Namespace, number: s.created, turn: make(chan struct{}, 1)}
		s.leaders[shard] = l
		context.AfterFunc(shard.Context(), func() { s.drop(l) })
	}
	l.config.Store(c)
	return l
}

// drop frees the memory of a term that has ended.
func (s *Service) drop(l *leader) {
	s.mu.Lock()
	delete(s.leaders, l.shard)
	last := len(s.leaders) == 0
	s.mu.Unlock()
	l.close()
	if last {
		s.cache.clear()
	}
}

// Execute runs operations on keys of one shard, and returns one result for each. They must be all
// gets or all writes. An error means that no operation has a result, and writes may have been
// applied only if the error says so.
func (s *Service) Execute(ctx context.Context, c *Config, ops []Op) ([]Result, error) {
	gets := ops[0].Kind == Get
	if slices.ContainsFunc(ops, func(op Op) bool { return (op.Kind == Get) != gets }) {
		return nil, meta.Invalidf("the batch has both gets and writes: send them separately")
	}
	results := make([]Result, len(ops))
	for i := range ops {
		results[i].Err = ops[i].validate(c)
	}
	if slices.ContainsFunc(results, func(r Result) bool { return r.Err == nil }) {
		l, err := s.lead(ctx, c)
		if err == nil && gets {
			err = l.get(ctx, ops, results)
		} else if err == nil {
			err = l.write(ctx, ops, results)
		}
		if err != nil {
			return nil, err
		}
	}
	s.metrics.count(ops, results)
	return results, nil
}
