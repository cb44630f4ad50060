package etcdkv

import (
	"context"

	"go.uber.org/zap"
)

// Refusal is what a start says when etcd stops with a message and an error.
func Refusal(dir, message string, why error) error {
	f := &failure{done: make(chan struct{})}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		logger(Options{}.withDefaults(), f).Fatal(message, zap.Error(why))
	}()
	<-ended
	return damaged(dir, f.err)
}

// OnSyncDir calls f in place of syncing a folder.
func (o *Options) OnSyncDir(f func(path string) error) { o.syncDir = f }

// InTurn runs a function in place of a rewrite of the file.
var InTurn = (*Store).inTurn

// TakeLeadership makes the member the leader.
func TakeLeadership(ctx context.Context, s *Store) error {
	return s.server.MoveLeader(ctx, s.server.Lead(), uint64(s.server.MemberID()))
}

// Defragment rewrites the data file.
var Defragment = (*Store).defragment
