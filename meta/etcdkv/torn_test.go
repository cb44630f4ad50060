package etcdkv

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// These tests are not parallel: a child process that another test starts would briefly share the locks on the files.

const (
	sectorBytes  = 512
	acknowledged = "an acknowledged value"
)

// lastWrite is a stopped member with one acknowledged key. Its log ends with one more write: an entry of a new
// term, and the state with that term.
type lastWrite struct {
	opt        Options
	path       string // of the log's last file
	content    []byte // of that file
	begin, end int    // of the write, without its last padding
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, s *Store, key, value string) {
	t.Helper()
	_, err := s.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: key, Value: []byte(value)}}})
	must(t, err)
}

// newLastWrite prepares the member. With a learner, its data file may be ahead of its log.
func newLastWrite(t *testing.T, learner bool) lastWrite {
	t.Helper()
	const segmentBytes = 256 << 10
	w := lastWrite{opt: Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: segmentBytes, Tick: 10 * time.Millisecond}.withDefaults()}
	s, err := Open(t.Context(), w.opt)
	must(t, err)
	if learner {
		address, err := loopback.Hold()
		must(t, err)
		_, err = s.client.MemberAddAsLearner(t.Context(), []string{"http://" + address})
		must(t, err)
	}
	put(t, s, "first file", string(make([]byte, segmentBytes)))
	put(t, s, "key", acknowledged)
	must(t, s.Close())

	dir := filepath.Join(w.opt.Dir, "member", "wal")
	paths, err := logFiles(dir)
	must(t, err)
	w.path = slices.Max(paths)
	written := func() int {
		w.content, err = os.ReadFile(w.path)
		must(t, err)
		return len(bytes.TrimRight(w.content, "\x00"))
	}
	w.begin = written()

	log, err := wal.Open(zap.NewNop(), dir, &walpb.Snapshot{})
	must(t, err)
	_, state, entries, err := log.ReadAll()
	must(t, err)
	term, index := state.GetTerm()+1, entries[len(entries)-1].GetIndex()+1
	// The entry covers a whole sector, and the write ends in the middle of one.
	key := bytes.Repeat([]byte("x"), 2*sectorBytes+sectorBytes/2-w.begin%sectorBytes)
	data, err := proto.Marshal(&etcdserverpb.InternalRaftRequest{ID: 1, DeleteRange: &etcdserverpb.DeleteRangeRequest{Key: key}})
	must(t, err)
	must(t, log.Save(&raftpb.HardState{Term: &term, Commit: state.Commit}, []*raftpb.Entry{{Term: &term, Index: &index, Data: data}}))
	must(t, log.Close())
	w.end = written()
	return w
}

// change writes the log with a change, and returns it.
func (w lastWrite) change(t *testing.T, change func(log []byte)) []byte {
	t.Helper()
	log := slices.Clone(w.content)
	change(log)
	must(t, os.WriteFile(w.path, log, 0o600))
	return log
}

func (w lastWrite) tearAt(t *testing.T, offset int) {
	t.Helper()
	w.change(t, func(log []byte) { clear(log[offset:]) })
}

// checkServes starts the member twice, so that the second start reads what the first has written.
func (w lastWrite) checkServes(t *testing.T) {
	t.Helper()
	for range 2 {
		s, err := Open(t.Context(), w.opt)
		must(t, err)
		kv, _, _, err := s.Get(t.Context(), "key")
		must(t, errors.Join(err, s.Close()))
		if string(kv.Value) != acknowledged {
			t.Errorf("value = %q, want %q", kv.Value, acknowledged)
		}
	}
}

func TestALogThatIsTornAtAnyByteIsAccepted(t *testing.T) {
	w := newLastWrite(t, false)
	for offset := w.begin; offset < w.end; offset++ {
		if w.content[offset] == 'x' && offset%32 != 1 { // These bytes are all alike.
			continue
		}
		w.tearAt(t, offset)
		if _, err := check(w.opt.Dir, w.opt.Prefix); err != nil {
			t.Fatalf("write torn after %d of %d bytes: %v, want the log accepted", offset-w.begin, w.end-w.begin, err)
		}
	}
}

func TestAMemberStartsAfterATornWrite(t *testing.T) {
	w := newLastWrite(t, false)
	w.tearAt(t, w.end-100)
	w.checkServes(t)
}

func TestAMemberGoesOnAloneAfterATornWrite(t *testing.T) {
	for name, tear := range map[string]func(lastWrite) int{
		"the entry lacks a sector":    func(w lastWrite) int { return w.begin + 32 },
		"the entry lacks a few bytes": func(w lastWrite) int { return w.end - 100 },
		"the state lacks a byte":      func(w lastWrite) int { return w.end - 1 },
		"the data file is ahead":      func(w lastWrite) int { return bytes.Index(w.content, []byte(acknowledged)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newLastWrite(t, true)
			w.tearAt(t, tear(w))
			must(t, GoAlone(t.Context(), w.opt.Dir))
			w.checkServes(t)
		})
	}
}

func TestDamageIsNotTakenForATornWrite(t *testing.T) {
	w := newLastWrite(t, false)
	value := bytes.Index(w.content, []byte(acknowledged))
	cases := map[string]func(log []byte){
		"a flipped bit in the last record": func(log []byte) { log[w.end-3] ^= 1 },
		"zeros inside the last record":     func(log []byte) { clear(log[w.end-6 : w.end-1]) },
		"zeros before the last record":     func(log []byte) { clear(log[w.end-100 : w.end-90]) },
		"a torn record after other damage": func(log []byte) {
			log[value] ^= 1
			log[w.end-1] = 0
		},
		"the loss of an applied entry's end": func(log []byte) { clear(log[value:]) },
	}
	entry := (w.begin + 7) / 8 * 8 // Records are padded to 8 bytes.
	for beyond := range 8 {
		cases[fmt.Sprintf("a length that reaches %d bytes beyond the log", beyond+1)] = func(log []byte) {
			length := w.end + beyond + 1 - entry - recordHeaderBytes
			log[entry], log[entry+1] = byte(length), byte(length>>8)
		}
	}
	for name, damage := range cases {
		damaged := w.change(t, damage)
		if _, err := check(w.opt.Dir, w.opt.Prefix); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("%s: error = %v, want ErrCorrupt", name, err)
		}
		after, err := os.ReadFile(w.path)
		must(t, err)
		if !bytes.Equal(after, damaged) {
			t.Errorf("%s: the refused log was changed", name)
		}
	}
}
