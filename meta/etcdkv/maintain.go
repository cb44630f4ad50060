package etcdkv

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// ceiling is the file size at which etcd itself refuses every write: the quota,
// and what is kept back for deletes, assignments and pages that are rewritten.
func (o Options) ceiling() int64 { return o.Quota + o.Quota/4 + 8<<20 }

func (s *Store) askMaintenance() {
	select {
	case s.full <- struct{}{}:
	default:
	}
}

func (s *Store) maintainLoop() {
	t := time.NewTicker(s.opt.MaintainEvery)
	defer t.Stop()
	var h history
	var sparse sparseFile
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.failed.done:
			s.cancel(s.failed.err) // whoever waits for an answer will get none
			return
		case <-s.full:
		case <-t.C:
		}
		if err := errors.Join(s.Maintain(s.ctx), s.shortenHistory(s.ctx, &h), s.shrinkFile(s.ctx, &sparse)); err != nil && s.ctx.Err() == nil {
			s.opt.Log.Warn("catalog maintenance failed", "error", err)
		}
	}
}

// Maintain looks after space: with the quota or the file nearly full, or the alarm raised,
// it drops all history, gives free pages back and clears the alarm once there is
// room. Writes wait while the file is rewritten. It runs on its own as well.
func (s *Store) Maintain(ctx context.Context) error {
	if s.server == nil {
		return nil // its own process sees to that
	}
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	alarmed := false
	for _, a := range s.server.Alarms() {
		alarmed = alarmed || a.Alarm == pb.AlarmType_NOSPACE
	}
	be := s.server.Backend()
	if !alarmed && be.Size() < s.opt.ceiling()/10*8 && be.SizeInUse() < s.opt.Quota/10*8 {
		return nil
	}
	r, err := s.client.Get(ctx, s.opt.Prefix, clientv3.WithKeysOnly())
	if err != nil {
		return translate(err, meta.ErrUnavailable)
	}
	if _, err := s.client.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical()); err != nil && !isCompacted(err) {
		return translate(err, meta.ErrUnavailable)
	}
	be.ForceCommit()
	if alarmed || be.SizeInUse() < be.Size()/4*3 {
		if err := s.inTurn(ctx, s.defragment); err != nil {
			return err
		}
	}
	if !alarmed || be.Size() > s.opt.ceiling()/20*19 {
		return nil
	}
	_, err = s.client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	return translate(err, meta.ErrUnavailable)
}

// Compact drops the history below a revision.
func (s *Store) Compact(ctx context.Context, at meta.Revision) error {
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	_, err = s.client.Compact(ctx, int64(at), clientv3.WithCompactPhysical())
	if isCompacted(err) {
		return nil
	}
	return translate(err, meta.ErrUnavailable)
}

func isCompacted(err error) bool {
	return err != nil && translate(err, meta.ErrUnavailable) == kvstore.ErrCompacted
}
