package job

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// Gate counts the running work of each job and holds back that of paused jobs. The zero value is
// ready, and it is safe for concurrent use.
type Gate struct {
	mu      sync.Mutex
	running map[Name]int
	paused  map[Name]chan struct{} // Closed when the job resumes.
}

type gateKey struct{}

// WithGate returns a context whose jobs pass through g, which may be nil.
func WithGate(ctx context.Context, g *Gate) context.Context {
	return context.WithValue(ctx, gateKey{}, g)
}

// Begin waits while the job is paused and ctx has not ended. The caller calls end after its work.
func Begin(ctx context.Context, name Name) (end func()) {
	g, _ := ctx.Value(gateKey{}).(*Gate)
	if g == nil {
		return func() {}
	}
	for resumed := g.enter(name); resumed != nil; resumed = g.enter(name) {
		select {
		case <-resumed:
		case <-ctx.Done():
			return func() {}
		}
	}
	return func() { g.leave(name) }
}

// enter counts a unit of work, or returns the channel to wait for if the job is paused.
func (g *Gate) enter(name Name) <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if resumed := g.paused[name]; resumed != nil {
		return resumed
	}
	if g.running == nil {
		g.running = map[Name]int{}
	}
	g.running[name]++
	return nil
}

func (g *Gate) leave(name Name) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running[name]--
	if g.running[name] == 0 {
		delete(g.running, name)
	}
}

// Pause keeps a job from beginning more work. Work that has begun continues.
func (g *Gate) Pause(name Name) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.paused == nil {
		g.paused = map[Name]chan struct{}{}
	}
	if g.paused[name] == nil {
		g.paused[name] = make(chan struct{})
	}
}

// Resume ends the pause of a job, if there is one.
func (g *Gate) Resume(name Name) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if resumed := g.paused[name]; resumed != nil {
		close(resumed)
		delete(g.paused, name)
	}
}

// Running returns the jobs that have begun work and not ended it, sorted by name.
func (g *Gate) Running() []Name {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(maps.Keys(g.running))
}
