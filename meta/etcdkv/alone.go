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
		err = keepAll(dir, db)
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
//
// It also completes a write that a power cut has interrupted, because etcd appends to the log as it goes on alone.
func keepAll(dir string, db dataState) error {
	dir = filepath.Join(dir, "member", "wal")
	if _, err := clearTornTail(dir); err != nil {
		return err
	}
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
	if err != nil {
		return errors.Join(err, w.Close())
	}
	last, term := start.GetIndex(), max(state.GetTerm(), db.term)
	for _, e := range entries {
		last, term = e.GetIndex(), max(term, e.GetTerm())
	}
	// The data file can have entries that did not reach this log. Empty ones stand in for them.
	var missing []*raftpb.Entry
	for last < db.index {
		last++
		missing = append(missing, &raftpb.Entry{Term: &db.term, Index: new(last)})
	}
	err = w.Save(&raftpb.HardState{Term: &term, Vote: state.Vote, Commit: &last}, missing)
	return errors.Join(err, w.Close())
}
