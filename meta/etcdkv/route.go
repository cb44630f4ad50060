package etcdkv

import (
	"cmp"
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// writeGrace is how long a write may still take on a route that was withdrawn.
const writeGrace = time.Second

var errSetAside = errors.New("the member that received the request has stopped answering")

// route is a client, and the period in which it should be used.
type route struct {
	client   *clientv3.Client
	valid    context.Context
	withdraw context.CancelFunc
}

func newRoute(client *clientv3.Client) *route {
	r := &route{client: client}
	r.valid, r.withdraw = context.WithCancel(context.Background())
	return r
}

// usesOwnMember reports whether calls go to the member in this process.
func (s *Store) usesOwnMember() bool {
	if s.server == nil {
		return false
	}
	if !s.detour.active.Load() {
		return true
	}
	_, remote := s.remotes.pick(s.client)
	return !remote
}

// route chooses the member for a call. A store without a member of its own waits until one answers.
func (s *Store) route(ctx context.Context) (*route, error) {
	for {
		r, remote := s.remotes.pick(s.client)
		if remote || s.server != nil {
			return r, nil
		}
		select {
		case <-r.valid.Done():
		case <-ctx.Done():
			return nil, cmp.Or(s.remotes.lastFailure(), ctx.Err())
		}
	}
}

// request is a call to one member.
type request[T any] func(context.Context, *clientv3.Client) (T, error)

// send makes a request, and ends it with errSetAside some time after its route is withdrawn.
func send[T any](ctx context.Context, r *route, grace time.Duration, f request[T]) (T, error) {
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(r.valid, func() {
		pause(sending, grace)
		cancel()
	})
	defer stop()
	response, err := f(sending, r.client)
	if err == nil {
		return response, nil
	}
	// A watch makes requests inside its own. The withdrawal of the outer route ends their context,
	// and says nothing about their routes.
	if ctx.Err() != nil {
		return response, err
	}
	if sending.Err() != nil {
		return response, errSetAside
	}
	return response, err
}

// sendOnce makes a request that must not be repeated.
func sendOnce[T any](ctx context.Context, s *Store, f request[T]) (response T, err error) {
	r, err := s.route(ctx)
	if err != nil {
		return response, err
	}
	return send(ctx, r, writeGrace, f)
}

// ask makes a request that is safe to repeat, and moves it to another member if its member is set aside.
// It does not repeat a request after ctx has ended.
func ask[T any](ctx context.Context, s *Store, f request[T]) (response T, err error) {
	for {
		r, err := s.route(ctx)
		if err != nil {
			return response, err
		}
		response, err = send(ctx, r, 0, f)
		if !errors.Is(err, errSetAside) {
			return response, err
		}
		if ctx.Err() != nil {
			return response, ctx.Err()
		}
	}
}

// get reads from any member that answers.
func (s *Store) get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return ask(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.GetResponse, error) {
		return c.Get(ctx, key, opts...)
	})
}
