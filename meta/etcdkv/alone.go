package etcdkv

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// GoAlone makes the member in dir, whose broker is stopped, the only one of its catalog:
// for when half of the members or more are lost for good. What only those had is lost. The
// broker is started as usual afterwards, and others are added anew. It is refused with
// meta.ErrInvalid while another member answers or accepts connections, since there would be two catalogs then.
func GoAlone(ctx context.Context, dir string) error { return goAlone(ctx, dir, false) }

// ForceAlone is [GoAlone], except that an address that accepts connections and does not answer counts as lost.
// That is how a proxy in front of a lost member can behave.
func ForceAlone(ctx context.Context, dir string) error { return goAlone(ctx, dir, true) }

func goAlone(ctx context.Context, dir string, force bool) error {
	opt := Options{Dir: dir}.withDefaults()
	db, err := check(dir, opt.Prefix)
	if err == nil {
		err = mayGoAlone(ctx, dir, db.peers, force)
	}
	if err == nil {
		err = keepAll(dir)
	}
	if err != nil {
		return err
	}
	opt.alone = true
	s, err := Open(ctx, opt)
	if err != nil {
		return err
	}
	return errors.Join(catalog.NoteRecovered(ctx, s), s.Close())
}

// mayGoAlone looks for the members at the URLs that a member's files name.
func mayGoAlone(ctx context.Context, dir string, peers []string, force bool) error {
	if len(peers) == 0 {
		return meta.Invalidf("%s holds no catalog to recover", dir)
	}
	answers, err := survey(ctx, &Network{}, peers)
	if err == nil {
		err = ctx.Err() // the survey was cut short
	}
	if err == nil && (len(runningOnly(answers)) > 0 || slices.ContainsFunc(answers, answer.speaksTLS)) {
		err = meta.Invalidf("a member of the catalog in %s answers at one of %s: start this member too; or, if the remaining members cannot form a majority, stop them all first", dir, strings.Join(peers, ", "))
	}
	if i := slices.IndexFunc(answers, func(a answer) bool { return a.slow }); err == nil && i >= 0 && !force {
		err = meta.Invalidf("%s accepts connections but does not answer, so a member of the catalog may still run there: "+
			"stop it first, or add --force if you are sure that none does", answers[i].url)
	}
	return err
}

// keepAll marks all entries of a member's log as committed. Of the last ones it had not
// heard yet that they are, and etcd would drop them, acknowledged or not.
func keepAll(dir string) error {
	dir = filepath.Join(dir, "member", "wal")
	snaps, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if err != nil {
		return err
	}
	start := &walpb.Snapshot{}
	if len(snaps) > 0 {
		start = snaps[len(snaps)-1]
	}
	w, err := wal.Open(zap.NewNop(), dir, start)
	if err != nil {
		return err
	}
	_, state, entries, err := w.ReadAll()
	if err == nil && len(entries) > 0 {
		last := entries[len(entries)-1].GetIndex()
		err = w.Save(&raftpb.HardState{Term: state.Term, Vote: state.Vote, Commit: &last}, nil)
	}
	return errors.Join(err, w.Close())
}
