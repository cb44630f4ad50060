package groupapi

import (
	"context"
	"slices"
	"sync"
)

// commitsInFlight knows the commits that this coordinator has begun and not yet answered. It closes
// two races that tickets leave open, each of which would move a position backwards:
//
//   - A member may lose a shard between the check of its commit and the write. The next owner
//     therefore waits for that commit before it reads the position.
//   - A member that loses its connection may send the next commit before the previous one has its
//     ticket. A commit therefore waits for the earlier ones of its member.
type commitsInFlight struct {
	mu     sync.Mutex
	groups map[GroupName][]commitInFlight
}

type commitInFlight struct {
	member string // Empty for a client outside the group.
	done   chan struct{}
}

// begin records a commit, and returns the earlier ones of its member. Call it before the commit is
// checked, and end after it is stored.
func (f *commitsInFlight) begin(name GroupName, member string) (earlier []commitInFlight, end func()) {
	this := commitInFlight{member, make(chan struct{})}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.groups == nil {
		f.groups = map[GroupName][]commitInFlight{}
	}
	for _, c := range f.groups[name] {
		if member != "" && c.member == member {
			earlier = append(earlier, c)
		}
	}
	f.groups[name] = append(f.groups[name], this)
	return earlier, func() {
		close(this.done)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.groups[name] = slices.DeleteFunc(f.groups[name], func(c commitInFlight) bool { return c == this }); len(f.groups[name]) == 0 {
			delete(f.groups, name)
		}
	}
}

// await returns when the commits of a group that have begun so far have ended.
func (f *commitsInFlight) await(ctx context.Context, name GroupName) error {
	f.mu.Lock()
	pending := slices.Clone(f.groups[name])
	f.mu.Unlock()
	return awaitAll(ctx, pending)
}

func awaitAll(ctx context.Context, commits []commitInFlight) error {
	for _, c := range commits {
		select {
		case <-c.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
