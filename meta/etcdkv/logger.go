package etcdkv

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/varve-io/varve/meta"
)

// failure remembers the first message by which etcd would have ended the process.
type failure struct {
	once sync.Once
	done chan struct{}
	err  error // set before done is closed
}

func (f *failure) set(err error) {
	f.once.Do(func() {
		f.err = err
		close(f.done)
	})
}

func (f *failure) failed() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// error returns the failure, or nil if there was none.
func (f *failure) error() error {
	if f.failed() {
		return f.err
	}
	return nil
}

// OnWrite runs instead of the panic or the exit that follows such a message. It
// ends the goroutine, running its deferred functions, and nothing else.
func (f *failure) OnWrite(ce *zapcore.CheckedEntry, fields []zapcore.Field) {
	err := meta.Errorf(meta.ErrPoisoned, "etcd stopped: %s", ce.Message)
	if why := cause(fields); why != nil {
		err = meta.Errorf(meta.ErrPoisoned, "etcd stopped: %s: %w", ce.Message, why)
	}
	f.set(err)
	runtime.Goexit()
}

// cause is the error that a message carries, or nil.
func cause(fields []zapcore.Field) error {
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok && f.Type == zapcore.ErrorType {
			return err
		}
	}
	return nil
}

// logger hands etcd's messages to slog, warnings and up, and its fatal ones to f.
func logger(opt Options, f *failure) *zap.Logger {
	c := &core{
		log: opt.Log, dir: opt.Dir, name: opt.Name, failed: f, repeats: new(repeats), versionFailed: new(atomic.Bool),
		awaitSpace: opt.awaitSpace, transferAbandoned: opt.transferAbandoned,
	}
	return zap.New(c, zap.WithFatalHook(f), zap.WithPanicHook(f))
}

// core is the zap core behind that logger.
type core struct {
	log    *slog.Logger
	dir    string
	name   string
	failed *failure
	fields []zapcore.Field

	repeats       *repeats
	versionFailed *atomic.Bool
	awaitSpace    func(snapshot bool) // may be nil

	transferAbandoned *atomic.Bool // may be nil
}

func (c *core) Enabled(l zapcore.Level) bool { return l >= zapcore.InfoLevel }

func (c *core) With(fs []zapcore.Field) zapcore.Core {
	with := *c
	with.fields = slices.Concat(c.fields, fs)
	return &with
}

func (c *core) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.awaitSpace != nil && (e.Message == beforeSnapshot || e.Message == afterLogFile) {
		c.awaitSpace(e.Message == beforeSnapshot)
	}
	if e.Level >= zapcore.WarnLevel {
		return ce.AddCore(e, c)
	}
	return ce
}

// idle are messages that say nothing to whoever runs a broker: they come at every start
// or stop of a member, or twice.
var idle = map[string]bool{
	"simple token is not cryptographically signed":                                         true, // nobody uses such tokens
	"Running http and grpc server on single port. This is not recommended for production.": true,
	"closed TCP streaming connection with remote peer":                                     true,
	"failed to find remote peer in cluster":                                                true,
	"setting up serving from embedded etcd failed.":                                        true,
	"stopping insecure grpc server due to error":                                           true, // The member has closed its listener.
	"stopped insecure grpc server due to error":                                            true,
	"failed to get version":                                                                true,
	"data-dir used by this member must be removed":                                         true, // said in our own words
}

// removed is how a member hears that it is none any more; it stops by itself then.
const removed = "server error"

// commitBeyondLog begins the message with which Raft stops when the leader commits an entry that this member has lost.
const commitBeyondLog = "tocommit("

// versionFailure can occur once at the first start. etcd tries again within seconds, so only a repeat is logged.
const versionFailure = "failed to update storage version"

// transferFailure reports a timeout also when [Store.stopAmongOthers] has ended the transfer on purpose.
const transferFailure = "leadership transfer failed"

func (c *core) isAbandonedTransfer(e zapcore.Entry) bool {
	return e.Message == transferFailure && c.transferAbandoned != nil && c.transferAbandoned.Load()
}

func (c *core) Write(e zapcore.Entry, fs []zapcore.Field) error {
	if e.Message == removed {
		c.failed.set(noMember(c.dir))
		return nil
	}
	if strings.HasPrefix(e.Message, commitBeyondLog) {
		c.failed.set(outdatedMember(c.dir, c.name))
		return nil
	}
	if idle[e.Message] || e.Message == versionFailure && !c.versionFailed.Swap(true) {
		return nil
	}
	if c.isAbandonedTransfer(e) {
		return nil
	}
	admitted, suppressed := true, 0
	if e.Level == zapcore.WarnLevel {
		admitted, suppressed = c.repeats.admit(e.Message+peerOf(fs), e.Time)
	}
	if !admitted {
		return nil
	}
	enc := zapcore.NewMapObjectEncoder()
	if suppressed > 0 {
		enc.AddInt("suppressed", suppressed)
	}
	for _, f := range append(c.fields[:len(c.fields):len(c.fields)], fs...) {
		f.AddTo(enc)
	}
	attrs := make([]slog.Attr, 0, len(enc.Fields))
	for k, v := range enc.Fields {
		attrs = append(attrs, slog.Any(k, v))
	}
	level := slog.LevelWarn
	if e.Level >= zapcore.ErrorLevel {
		level = slog.LevelError
	}
	c.log.LogAttrs(context.Background(), level, "etcd: "+e.Message, attrs...)
	return nil
}

func (c *core) Sync() error { return nil }
