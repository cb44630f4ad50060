package etcdkv

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
)

// check looks through etcd's files for what it would end the process for.
func check(dir, prefix string) (db dataState, err error) {
	defer func() {
		if p := recover(); p != nil {
			why, ok := p.(error)
			if !ok {
				why = fmt.Errorf("%v", p)
			}
			err = damaged(dir, why)
		}
	}()
	db, err = checkData(filepath.Join(dir, "member", "snap", "db"), prefix)
	switch {
	case errors.Is(err, meta.ErrUnavailable):
		return db, err
	case err != nil:
		return db, damaged(dir, fmt.Errorf("data file member/snap/db: %w", err))
	}
	_, db.joining = savedVote(dir)
	err = checkLogAfterCrash(filepath.Join(dir, "member", "wal"), &db)
	if errors.Is(err, ErrRemoved) {
		return db, noMember(dir)
	}
	if err != nil {
		return db, damaged(dir, fmt.Errorf("write-ahead log member/wal: %w", err))
	}
	return db, nil
}

// dataState is what the data file says, as far as the log must agree.
type dataState struct {
	there   bool
	index   uint64 // last log entry that was applied to it
	term    uint64
	members map[types.ID]bool
	removed map[types.ID]bool
	peers   []string // URLs of the members
	voters  int      // members that are not learners
	joining bool     // the member was stopped in its first start, and may not be listed yet
	locked  bool     // the data file exists, and no other process had it open
	unused  bool     // the files were created, but the member never voted or took an entry from a leader

	prefix  string
	rev     int64 // of the key seen last
	floor   int64 // tombstones up to here may stand alone: what they end is compacted
	live    map[uint64]struct{}
	orphans int64 // revision of the last tombstone of nothing
	seed    maphash.Seed
}

func checkData(path, prefix string) (dataState, error) {
	d := dataState{prefix: prefix, members: make(map[types.ID]bool), removed: make(map[types.ID]bool), live: make(map[uint64]struct{}), seed: maphash.MakeSeed()}
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return d, nil
	}
	if err != nil {
		return d, err
	}
	defer f.Close() // lets the lock go too
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return d, meta.Errorf(meta.ErrUnavailable, "the catalog's data file %s is in use by another process: stop that process, or use another data directory", path)
	} else if err != nil {
		return d, fmt.Errorf("locking it: %w", err)
	}
	d.locked = true
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return d, err // size 0: made and never written; etcd starts it anew
	}
	if err := walkBolt(f, info.Size(), d.visit); err != nil {
		return d, err
	}
	if d.orphans > d.floor {
		return d, fmt.Errorf("revision %d deletes a key that was not there", d.orphans)
	}
	d.there = d.index != 0 || d.rev != 0
	d.live = nil
	return d, nil
}

func (d *dataState) visit(bucket string, k, v []byte) error {
	switch bucket {
	case "key":
		return d.visitKey(k, v)
	case "meta":
		return d.visitMeta(string(k), v)
	case "members":
		id, err := types.IDFromString(string(k))
		var m membership.Member
		if err != nil || json.Unmarshal(v, &m) != nil || m.ID != id { // etcd would look for itself in vain, and wait for ever
			return fmt.Errorf("member %q is damaged", k)
		}
		d.members[id], d.peers = true, append(d.peers, m.PeerURLs...)
		if !m.IsLearner {
			d.voters++
		}
	case "members_removed":
		if id, err := types.IDFromString(string(k)); err == nil {
			d.removed[id] = true
		}
	}
	return nil
}

func (d *dataState) visitMeta(k string, v []byte) error {
	switch k {
	case "consistent_index", "term":
		if len(v) != 8 {
			return fmt.Errorf("%s has %d bytes", k, len(v))
		}
		n := binary.BigEndian.Uint64(v)
		if k == "term" {
			d.term = n
		} else {
			d.index = n
		}
	case "scheduledCompactRev", "finishedCompactRev":
		if len(v) != 17 || v[8] != '_' {
			return fmt.Errorf("%s is damaged", k)
		}
		d.floor = max(d.floor, int64(binary.BigEndian.Uint64(v)))
	case "confState":
		if !json.Valid(v) {
			return fmt.Errorf("%s is damaged", k)
		}
	}
	return nil
}

// visitKey checks one revision of one key: revisions go up, say the same inside
// and outside, values match their checksums, and what is deleted was there.
func (d *dataState) visitKey(k, v []byte) error {
	gone := len(k) == 18 && k[17] == 't'
	if len(k) != 17 && !gone || k[8] != '_' {
		return fmt.Errorf("revision %x is damaged", k)
	}
	rev, sub := int64(binary.BigEndian.Uint64(k)), int64(binary.BigEndian.Uint64(k[9:]))
	if rev < max(d.rev, 1) || sub < 0 {
		return fmt.Errorf("revision %x is out of order", k)
	}
	d.rev = rev
	var kv mvccpb.KeyValue
	if err := proto.Unmarshal(v, &kv); err != nil {
		return fmt.Errorf("revision %d: %w", rev, err)
	}
	if len(kv.Key) == 0 || len(kv.ProtoReflect().GetUnknown()) != 0 {
		return fmt.Errorf("revision %d is damaged", rev)
	}
	h := maphash.Bytes(d.seed, kv.Key)
	if gone {
		if _, there := d.live[h]; !there {
			d.orphans = rev
		}
		delete(d.live, h)
		return nil
	}
	if kv.ModRevision != rev || kv.CreateRevision < 1 || kv.CreateRevision > rev || kv.Version < 1 {
		return fmt.Errorf("revision %d of key %q contradicts itself", rev, kv.Key)
	}
	if !bytes.HasPrefix(kv.Key, []byte(d.prefix)) {
		return fmt.Errorf("revision %d belongs to key %q, which does not begin with %q", rev, kv.Key, d.prefix)
	}
	if _, err := unseal(kv.Key, kv.Value); err != nil {
		return err
	}
	d.live[h] = struct{}{}
	return nil
}

// logFiles returns the paths of the log files in a directory, which need not exist.
func logFiles(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".wal") {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// hasLog reports whether the member in dir has been started before.
func hasLog(dir string) bool { return wal.Exist(filepath.Join(dir, "member", "wal")) }

// checkLog reads the log through, checksums and all, and holds it against the
// data file: what was applied there must still be in the log.
func checkLog(dir string, db *dataState) error {
	names, err := logFiles(dir)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		if db.there {
			return errors.New("it is gone (is its volume mounted?), while the data file holds a catalog")
		}
		return nil
	}
	quiet := zap.New(zapcore.NewNopCore(), zap.WithFatalHook(panicHook{}), zap.WithPanicHook(panicHook{}))
	snaps, err := wal.ValidSnapshotEntries(quiet, dir)
	if err != nil {
		return err
	}
	start := &walpb.Snapshot{}
	if len(snaps) > 0 {
		start = snaps[len(snaps)-1]
	}
	if db.index < start.GetIndex() { // etcd may have stopped before it renamed the file that the leader sent.
		name := fmt.Sprintf("%016x.snap.db", start.GetIndex())
		received, err := checkData(filepath.Join(filepath.Dir(dir), "snap", name), db.prefix)
		if err != nil {
			return fmt.Errorf("data file member/snap/%s: %w", name, err)
		}
		if received.there {
			received.joining = db.joining
			*db = received
		}
	}
	w, err := wal.OpenForRead(quiet, dir, start)
	if err != nil {
		return err
	}
	defer w.Close()
	info, state, entries, err := w.ReadAll()
	if err != nil {
		return err
	}
	var m etcdserverpb.Metadata
	if err := proto.Unmarshal(info, &m); err != nil || m.GetNodeID() == 0 {
		return errors.New("it does not say which member it belongs to")
	}
	if db.removed[types.ID(m.GetNodeID())] {
		return ErrRemoved
	}
	if len(db.members) > 0 && !db.joining && !db.members[types.ID(m.GetNodeID())] {
		return fmt.Errorf("it belongs to member %x, which the data file does not list", m.GetNodeID())
	}
	db.unused = db.locked && !db.there && start.GetIndex() == 0 && state.GetTerm() <= 1 && state.GetVote() == 0 && state.GetCommit() == 0
	return agree(start, state, entries, *db)
}

// agree compares the log with the data file. The last entries may have a later term than the state: etcd writes
// them first, and a power cut can take the state that follows.
func agree(start *walpb.Snapshot, state *raftpb.HardState, entries []*raftpb.Entry, db dataState) error {
	last, term := start.GetIndex(), start.GetTerm()
	for _, e := range entries {
		if e.GetIndex() != last+1 || e.GetTerm() < term {
			return fmt.Errorf("entry %d of term %d follows entry %d of term %d", e.GetIndex(), e.GetTerm(), last, term)
		}
		last, term = e.GetIndex(), e.GetTerm()
		if e.GetIndex() == db.index && db.term != 0 && e.GetTerm() != db.term {
			return fmt.Errorf("entry %d has term %d in the log, but term %d in the data file", db.index, e.GetTerm(), db.term)
		}
	}
	switch {
	case state.GetCommit() > last:
		return fmt.Errorf("entries up to %d were committed, but the log ends at %d", state.GetCommit(), last)
	case db.index > last && len(db.members) <= 1 && !db.joining: // with others, an entry may be applied before it is on this disk
		return fmt.Errorf("the data file holds entries up to %d, but the log ends at %d", db.index, last)
	case db.index < start.GetIndex():
		return fmt.Errorf("the log starts after entry %d, but the data file ends at %d", start.GetIndex(), db.index)
	}
	return nil
}

// panicHook turns etcd's fatal messages into panics while files are checked.
type panicHook struct{}

func (panicHook) OnWrite(ce *zapcore.CheckedEntry, fields []zapcore.Field) {
	if err := cause(fields); err != nil {
		panic(fmt.Errorf("%s: %w", ce.Message, err))
	}
	panic(errors.New(ce.Message))
}
