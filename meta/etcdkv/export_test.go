package etcdkv

import (
	"context"
	"reflect"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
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

// ErrLeaderChanged ends a write that was sent to a former leader.
var ErrLeaderChanged = errLeaderChanged

// IsRaftLeader reports whether the member leads.
func IsRaftLeader(s *Store) bool { return s.server.Leader() == s.server.MemberID() }

// OffersLeadership reports whether the member is transferring its leadership.
func OffersLeadership(s *Store) bool { return s.raft.node.Status().LeadTransferee != 0 }

// Kill stops the member without handing its leadership over.
func Kill(s *Store) { s.server.HardStop() }

// InTurn runs a function in place of a rewrite of the file.
var InTurn = (*Store).inTurn

// Defragment rewrites the data file.
var Defragment = (*Store).defragment

// Name returns the member's name.
func Name(s *Store) string { return s.opt.Name }

// StallDataFile holds all writes to the member's data file.
func StallDataFile(s *Store) (release func()) {
	tx := s.server.Backend().BatchTx()
	tx.LockOutsideApply()
	return sync.OnceFunc(tx.Unlock)
}

// Rewrites reports whether etcd holds the lock of a defragmentation.
func Rewrites(s *Store) bool {
	lock := (*sync.RWMutex)(reflect.ValueOf(s.server).Elem().FieldByName("bemu").Addr().UnsafePointer())
	if !lock.TryRLock() {
		return true
	}
	lock.RUnlock()
	return false
}

// CutOff drops all Raft messages to and from the member.
func CutOff(s *Store) (heal func()) {
	s.server.PauseSending()
	return s.server.ResumeSending
}

// RemotesInUse counts the members in other processes that are not set aside.
func RemotesInUse(s *Store) (n int) {
	s.remotes.mu.Lock()
	defer s.remotes.mu.Unlock()
	for _, m := range s.remotes.members {
		if m.route != nil {
			n++
		}
	}
	return n
}

// UseRemotes routes a member's calls as on a detour on which it can reach only some members.
func UseRemotes(s *Store, others ...*Store) {
	var urls []string
	for _, other := range others {
		urls = append(urls, other.server.Cfg.ClientURLs.StringSlice()...)
	}
	s.remotes.use(urls)
}

// WatchLeader returns a function that waits until a member ends its clients' watches for lack of a leader.
func WatchLeader(ctx context.Context, client *Store) (await func()) {
	events := client.client.Watch(clientv3.WithRequireLeader(ctx), "unused", clientv3.WithCreatedNotify())
	<-events
	return func() {
		for range events {
		}
	}
}
