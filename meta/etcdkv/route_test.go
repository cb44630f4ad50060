package etcdkv

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"
)

// A watch reads the store's revision inside its own request. Its member may be set aside during that read.
func TestARequestInsideAnotherEndsWhenTheOuterRouteIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{server: new(etcdserver.EtcdServer)} // With a member of its own, it always has a route.
		outer := newRoute(nil)
		attempts := 0
		read := func(ctx context.Context, _ *clientv3.Client) (struct{}, error) {
			attempts++
			if attempts > 1 {
				return struct{}{}, nil // This ends a loop that would otherwise run for ever.
			}
			outer.withdraw()
			<-ctx.Done()
			return struct{}{}, ctx.Err()
		}
		var inner error
		_, err := send(t.Context(), outer, 0, func(ctx context.Context, _ *clientv3.Client) (struct{}, error) {
			_, inner = ask(ctx, s, read)
			return struct{}{}, ctx.Err()
		})
		if attempts != 1 || !errors.Is(inner, context.Canceled) {
			t.Errorf("the inner request made %d attempts and returned %v, want one attempt and %v", attempts, inner, context.Canceled)
		}
		if !errors.Is(err, errSetAside) {
			t.Errorf("the outer request returned %v, want %v", err, errSetAside)
		}
	})
}
