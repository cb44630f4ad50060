package etcdkv

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/features"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// segmentSize guards etcd's global wal.SegmentSizeBytes while members of one process start together.
var segmentSize sync.Mutex

// Store is the catalog's store on an embedded etcd member, or on ones elsewhere.
type Store struct {
	opt    Options
	server *etcdserver.EtcdServer // nil when it is in another process
	stop   func()                 // stops the server
	client *clientv3.Client
	tls    *tls.Config // towards other members
	told   []string    // endpoints that a client was given
	failed *failure

	security Security // nil if etcd makes its own connections
	names    sync.Map // the members' names by the HOST:PORT of their client ports

	ctx    context.Context // ends with Close, or when etcd fails
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup // maintenance and watches
	direct sync.RWMutex   // read-locked while the member's keys are read without etcd's API
	full   chan struct{}  // asks for maintenance; holds one
	remote remoteSpace
	unseen atomic.Int64 // bytes written since the size in use was last looked at

	view    atomic.Pointer[memberView]
	raft    consensus
	remotes remotes
	detour  detour

	reserve *reserve // nil without one
	disks   diskState

	remoteTerm atomic.Uint64 // see knownTerm
	askingTerm atomic.Bool

	calls    context.Context // ends with ctx, or earlier after PrepareClose
	endCalls context.CancelCauseFunc

	batches  batcher
	current  atomic.Pointer[time.Time] // the member has applied all that was committed before this time
	watched  atomic.Int64              // the highest revision that a watch, a commit or another member has returned
	listed   atomic.Int64              // the oldest revision that listings have read since the last maintenance, or 0
	readable atomic.Int64              // a revision that the member has reached

	mu     sync.Mutex
	closed bool
}

// Open starts the member in opt.Dir and waits until it serves. Errors:
// meta.ErrCorrupt when its files are damaged, meta.ErrUnavailable when another
// process uses them or it does not get ready in time, meta.ErrForeign when most of the
// configured members belong to another catalog. Ending ctx stops the start.
func Open(ctx context.Context, opt Options) (*Store, error) {
	opt = opt.withDefaults()
	if err := opt.validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(opt.Dir, 0o700); err != nil {
		return nil, refusal(opt.Dir, err, true)
	}
	db, err := check(opt.Dir, opt.Prefix)
	if err != nil {
		return nil, err
	}
	if db.unused { // left by a first start that failed; with them etcd would not know its members
		if err := discardUnused(opt.Dir); err != nil {
			return nil, refusal(opt.Dir, err, true)
		}
	}
	if opt.Network == nil && !opt.alone && db.voters > 1 {
		return nil, meta.Invalidf("the catalog in %s has %d members (%s): start this broker with --catalog-peers and --catalog-listen, as before",
			opt.Dir, len(db.members), strings.Join(db.peers, ", "))
	}
	if !opt.NoSync {
		if err := writeAgain(opt.Dir); errors.Is(err, meta.ErrUnavailable) {
			return nil, err
		} else if err != nil {
			return nil, damaged(opt.Dir, err)
		}
	}
	segmentSize.Lock()
	if opt.SegmentBytes != 0 && wal.SegmentSizeBytes != opt.SegmentBytes {
		wal.SegmentSizeBytes = opt.SegmentBytes
	}
	space := &reserve{dir: filepath.Join(opt.Dir, "member"), least: opt.ReserveBytes, segment: wal.SegmentSizeBytes}
	segmentSize.Unlock()
	var started atomic.Pointer[Store]
	if opt.ReserveBytes > 0 {
		space.makeFree(workingSpace)
		opt.awaitSpace = func(snapshot bool) {
			if s := started.Load(); s != nil {
				s.awaitSpace(snapshot)
			} else { // It replays its log or catches up.
				space.makeFree(workingSpace + space.segment)
			}
		}
	}
	opt.transferAbandoned = new(atomic.Bool)
	ctx, cancel := limitStart(ctx, opt)
	defer cancel()
	f := &failure{done: make(chan struct{})}
	m, err := start(ctx, opt, f, !hasLog(opt.Dir))
	if err != nil {
		return nil, err
	}
	s := newStore(opt, v3client.New(m.server), f)
	s.server, s.stop = m.server, m.stop
	if opt.Network != nil {
		s.security = opt.Network.Security
		if s.tls, err = opt.Network.clientTLS(); err == nil {
			err = s.seat(ctx)
		}
		if _, unfinished := savedVote(opt.Dir); err == nil && unfinished {
			err = os.Remove(filepath.Join(opt.Dir, firstStartFile))
		}
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	if s.raft.internals, err = internalsOf(s.server); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.noteView()
	if opt.Network != nil { // Neither changes for a lone member.
		s.every(viewEvery, s.noteView)
		s.every(viewEvery, s.noteLeadership)
	}
	if opt.ReserveBytes > 0 {
		s.reserve = space
		s.renewReserve()
		started.Store(s)
		s.every(diskCheckEvery, (&diskWatch{Store: s}).check)
	}
	if opt.Network != nil {
		s.stop = func() { s.stopAmongOthers(m.stop) }
		s.every(viewEvery, s.steer)
		s.every(diskCheckEvery, s.announceFullDisk)
		s.wg.Go(s.probeRemotes)
		s.wg.Go(s.yieldWhenStuck)
	}
	s.wg.Go(s.maintainLoop)
	return s, nil
}

func newStore(opt Options, client *clientv3.Client, f *failure) *Store {
	s := &Store{opt: opt, client: client, failed: f, stop: func() {}, full: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.calls, s.endCalls = context.WithCancelCause(s.ctx)
	s.remotes.members = map[string]*remote{}
	s.batches.commit, s.batches.start = s.commit, s.spawn
	return s
}

// spawn runs f in a goroutine that Close waits for. It reports false after Close.
func (s *Store) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.wg.Go(f)
	}
	return !s.closed
}

// progress is how often an idle watch hears of the revision. One that is lower than
// what the watch has seen says that an older catalog was put in place.
const progress = 2 * time.Second

func shorten(c *embed.Config, opt Options) {
	// An entry is a batch of transactions, so etcd's defaults would keep too many bytes in memory.
	c.SnapshotCount, c.SnapshotCatchUpEntries = 250, 1000
	if opt.Network == nil {
		// No other member needs old entries. A compaction holds a set of all revisions in memory
		// until it ends, and pauses after each batch.
		c.SnapshotCatchUpEntries, c.CompactionBatchLimit = 100, 5000
	}
	if opt.ShortLog {
		c.SnapshotCount, c.SnapshotCatchUpEntries = 100, 100
	}
}

func serverConfig(opt Options, log *zap.Logger) config.ServerConfig {
	// Nobody dials or listens on it: there is no other member.
	nowhere := types.URLs{url.URL{Scheme: "http", Host: "127.0.0.1:1"}}
	d := embed.NewConfig()
	shorten(d, opt)
	return config.ServerConfig{
		Name:                        opt.Name,
		DataDir:                     opt.Dir,
		ClientURLs:                  nowhere,
		PeerURLs:                    nowhere,
		InitialPeerURLsMap:          types.URLsMap{opt.Name: nowhere},
		InitialClusterToken:         rand.Text(), // unique, in case the catalog gets more members later
		NewCluster:                  true,
		ForceNewCluster:             opt.alone,
		SnapshotCount:               d.SnapshotCount,
		SnapshotCatchUpEntries:      d.SnapshotCatchUpEntries,
		CompactionBatchLimit:        d.CompactionBatchLimit,
		MaxSnapFiles:                d.MaxSnapFiles,
		MaxWALFiles:                 d.MaxWalFiles,
		TickMs:                      uint(opt.Tick / time.Millisecond),
		ElectionTicks:               10,
		InitialElectionTickAdvance:  true,
		AutoCompactionMode:          embed.CompactorModeRevision,
		AutoCompactionRetention:     time.Duration(opt.KeepRevisions),
		BackendFreelistType:         bbolt.FreelistMapType, // etcd's default. An array is copied in every commit.
		QuotaBackendBytes:           opt.ceiling(),
		MaxTxnOps:                   kvstore.MaxOps,
		MaxRequestBytes:             maxRequest,
		MaxConcurrentStreams:        d.MaxConcurrentStreams,
		StrictReconfigCheck:         true,
		AuthToken:                   d.AuthToken,
		BcryptCost:                  d.BcryptCost,
		TokenTTL:                    d.AuthTokenTTL,
		CORS:                        d.CORS,
		HostWhitelist:               d.HostWhitelist,
		PreVote:                     true,
		Logger:                      log,
		UnsafeNoFsync:               opt.NoSync,
		WatchProgressNotifyInterval: progress,
		CompactHashCheckTime:        d.CompactHashCheckTime,
		WarningApplyDuration:        d.WarningApplyDuration,
		WarningUnaryRequestDuration: d.WarningUnaryRequestDuration,
		DowngradeCheckTime:          d.DowngradeCheckTime,
		MaxLearners:                 membership.DefaultMaxLearners,
		V2Deprecation:               config.V2DeprDefault,
		ServerFeatureGate:           features.NewDefaultServerFeatureGate(opt.Name, log),
		Metrics:                     "basic",
	}
}

// Failed is closed when etcd met something it cannot go on from, such as a
// failing disk. Err then says what; the process should exit.
func (s *Store) Failed() <-chan struct{} { return s.failed.done }

// Err is the reason behind Failed, or nil.
func (s *Store) Err() error { return s.failed.error() }

// Close stops the member and waits for it. Calls under way fail.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	s.cancel(kvstore.ErrClosed)
	removed := errors.Is(s.Err(), ErrRemoved)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.wg.Wait() // After a failure, these may wait for etcd's locks for ever.
		_ = s.client.Close()
		s.awaitDirectReads()
		s.stop()
	}()
	if removed {
		<-stopped
		return nil
	}
	select {
	case <-stopped:
		return nil
	case <-s.failed.done: // its goroutines are gone; a stop would wait for ever
		return s.failed.err
	}
}
