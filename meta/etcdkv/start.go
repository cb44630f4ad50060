package etcdkv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"

	"github.com/varve-io/varve/meta"
)

// running is a server and how to stop it.
type running struct {
	server *etcdserver.EtcdServer
	stop   func()
}

// abort stops a server that may not be ready. An orderly stop would wait until it is.
func (m running) abort() {
	if m.stop != nil {
		m.server.HardStop()
		m.stop()
	}
}

// start starts etcd and waits until it serves. fresh says that the member has no files, so
// that no failure can be corruption.
func start(ctx context.Context, opt Options, f *failure, fresh bool) (running, error) {
	m, err := create(ctx, opt, f)
	if err == nil {
		err = awaitReady(ctx, opt, f, m)
	}
	if err == nil {
		return m, nil
	}
	if !f.failed() || errors.Is(f.err, ErrRemoved) { // after any other failure a stop would wait for ever
		m.abort()
	}
	if f.failed() {
		err = f.err
	}
	return running{}, refusal(opt.Dir, err, fresh)
}

// discardUnused removes the log of a member that has stored nothing. etcd then starts as it
// does the first time.
func discardUnused(dir string) error {
	logs, err := logFiles(filepath.Join(dir, "member", "wal"))
	for _, log := range logs {
		err = errors.Join(err, os.Remove(log))
	}
	return err
}

// abandonAfter is how long a cancelled start waits for etcd's set-up, which takes no context.
const abandonAfter = 2 * time.Second

// create makes the server on a goroutine of its own, because etcd's fatal messages end the
// goroutine they come from.
func create(ctx context.Context, opt Options, f *failure) (running, error) {
	type result struct {
		running
		err error
	}
	made, abandoned := make(chan result), make(chan struct{})
	defer close(abandoned)
	go func() {
		r := result{err: errors.New("etcd failed")}
		defer func() {
			if p := recover(); p != nil {
				if r.err, _ = p.(error); r.err == nil {
					r.err = fmt.Errorf("etcd failed: %v", p)
				}
			}
			select {
			case made <- r:
			case <-abandoned:
				if !f.failed() {
					r.abort()
				}
			}
		}()
		r.running, r.err = launch(ctx, opt, f)
	}()
	var r result
	select {
	case r = <-made:
	case <-f.done: // a goroutine of etcd has ended, and the set-up may wait for it for ever
		if !errors.Is(f.err, ErrRemoved) {
			return running{}, f.err
		}
		r = <-made
	case <-ctx.Done():
		select {
		case r = <-made:
		case <-time.After(abandonAfter):
			r.err = meta.Errorf(meta.ErrUnavailable, "not started in time: %w", context.Cause(ctx))
		}
	}
	return r.running, r.err
}

func launch(ctx context.Context, opt Options, f *failure) (running, error) {
	if opt.Network != nil {
		m, err := network(ctx, opt, logger(opt, f))
		if err == nil {
			err = syncNames(opt.Dir, opt.syncDir)
		}
		return m, err
	}
	server, err := etcdserver.NewServer(serverConfig(opt, logger(opt, f)))
	if err != nil {
		return running{}, err
	}
	// Before the data file holds anything that a log without a name would lack.
	if err := syncNames(opt.Dir, opt.syncDir); err != nil {
		server.Cleanup()
		return running{}, err
	}
	server.Start()
	return running{server, server.HardStop}, nil
}

// awaitReady waits until the member serves, which needs a majority of the members.
func awaitReady(ctx context.Context, opt Options, f *failure, m running) error {
	ctx, cancel := context.WithCancel(ctx)
	gaveUp, ended := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(ended)
		gaveUp <- watchOthers(ctx, opt, m.server.Cluster().ID())
	}()
	defer func() {
		cancel()
		<-ended
	}()
	select {
	case <-m.server.ReadyNotify():
		return f.error()
	case <-m.server.StopNotify():
		return errors.New("etcd stopped during its start")
	case <-f.done:
		return f.err
	case err := <-gaveUp:
		return err
	}
}

// watchOthers logs which members a starting member waits for, until ctx ends or a majority of
// the members turns out to belong to another catalog. It always returns an error.
func watchOthers(ctx context.Context, opt Options, own types.ID) error {
	n := opt.Network
	if n == nil {
		<-ctx.Done()
		return meta.Errorf(meta.ErrUnavailable, "not ready in time: %w", context.Cause(ctx))
	}
	for wait := newWaiting(opt); ; {
		answers, err := survey(ctx, n, n.others(opt.Name))
		if err != nil {
			return err
		}
		foreign := map[types.ID]int{}
		for _, a := range runningOnly(answers) {
			if foreign[a.cluster]++; a.cluster != own && foreign[a.cluster] > len(n.Members)/2 {
				return meta.Errorf(meta.ErrForeign, "most members in --catalog-peers belong to another catalog (etcd cluster %s, this member has %s): %s. "+
					"Check --catalog-peers. If the cluster was restored or created again, move this broker's data directory aside and start the broker with an empty one; "+
					"if the other brokers are the outdated ones, stop them", a.cluster, own, describe(n, own, answers))
			}
		}
		if err := wait.pause(ctx, 5*opt.Tick, describe(n, own, answers)); err != nil {
			return err
		}
	}
}

// waiting paces a wait for the other members and logs the reason from time to time.
type waiting struct {
	opt    Options
	next   time.Time // of the next log line
	reason string
}

func newWaiting(opt Options) *waiting {
	return &waiting{opt: opt, next: time.Now().Add(2 * time.Second)}
}

// pause sleeps. When ctx ends it returns an error with the last reason that was known before.
func (w *waiting) pause(ctx context.Context, d time.Duration, reason string) error {
	if ctx.Err() == nil {
		w.reason = reason
		if time.Now().After(w.next) {
			w.next = time.Now().Add(10 * time.Second)
			w.opt.Log.Warn("waiting for a majority of the catalog's members", "members", reason)
		}
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "not ready in time (%w): %s. More than half of the members in --catalog-peers must run and reach each other: start them, and start this broker again", context.Cause(ctx), w.reason)
	}
}
