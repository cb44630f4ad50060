package server_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// interrupted is a catalog in which a test can act in the middle of an operation; see aroundWrite.
type interrupted struct{ node.CatalogStore }

type aroundWriteKey struct{}

// aroundWrite returns a context whose next write to the catalog is made by f, which calls write.
func aroundWrite(ctx context.Context, f func(write func())) context.Context {
	next := make(chan func(func()), 1)
	next <- f
	return context.WithValue(ctx, aroundWriteKey{}, next)
}

func (kv interrupted) Commit(ctx context.Context, t kvstore.Transaction) (r kvstore.Result, err error) {
	write := func() { r, err = kv.CatalogStore.Commit(ctx, t) }
	next, _ := ctx.Value(aroundWriteKey{}).(chan func(func()))
	select {
	case f := <-next:
		f(write)
	default:
		write()
	}
	return r, err
}

func interruptible() nodetest.Options {
	return nodetest.Options{Tune: func(_ *nodetest.Node, o *node.Options) { o.KV = interrupted{o.KV.(node.CatalogStore)} }}
}

// update changes the settings of stream a/b or of its namespace, and returns them with their revision.
type update func(context.Context, *facade.Service, api.StreamSettings, *uint64) (api.StreamConfig, uint64, error)

func updateStream(ctx context.Context, s *facade.Service, to api.StreamSettings, at *uint64) (api.StreamConfig, uint64, error) {
	request := streamapi.UpdateStreamRequest{Stream: api.StreamRef{Name: "a/b"}, Settings: &to, Revision: at, Confirm: true}
	st, err := s.Streams.Update(ctx, api.Caller{}, request)
	return st.Config, uint64(st.Revision), err
}

func updateNamespace(ctx context.Context, s *facade.Service, to api.StreamSettings, at *uint64) (api.StreamConfig, uint64, error) {
	request := streamapi.UpdateNamespaceRequest{Name: "a", Settings: &api.NamespaceSettings{Streams: &to}, Revision: at}
	ns, err := s.Namespaces.Update(ctx, api.Caller{}, request)
	return ns.Config.Defaults, uint64(ns.Revision), err
}

func TestAnOvertakenUpdateFailsOnlyIfItNamesARevision(t *testing.T) {
	for name, update := range map[string]update{"stream": updateStream, "namespace": updateNamespace} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, interruptible(), func(t *testing.T, c *nodetest.Cluster) {
				c.Create("a/b", 1)
				s := c.Any().API
				overtaken := func(age time.Duration) context.Context {
					return aroundWrite(t.Context(), func(write func()) {
						_, _, err := update(t.Context(), s, api.StreamSettings{SegmentAge: &age}, nil)
						check(t, err)
						write()
					})
				}
				got, revision, err := update(overtaken(time.Minute), s, api.StreamSettings{RetentionAge: new(time.Hour)}, nil)
				if err != nil || got.SegmentAge != time.Minute || got.RetentionAge != time.Hour {
					t.Fatalf("settings = %+v, %v; want both changes", got, err)
				}
				_, _, err = update(overtaken(2*time.Minute), s, api.StreamSettings{RetentionAge: new(2 * time.Hour)}, &revision)
				if !errors.Is(err, meta.ErrConflict) {
					t.Errorf("update of revision %d: %v, want a conflict", revision, err)
				}
			})
		})
	}
}

func TestAnUpdateThatFailsAfterItsWriteMayHaveBeenApplied(t *testing.T) {
	nodetest.Run(t, interruptible(), func(t *testing.T, c *nodetest.Cluster) {
		c.Create("a/b", 1)
		ctx := aroundWrite(t.Context(), func(write func()) {
			write()
			t.Cleanup(c.CatalogOutage())
		})
		_, _, err := updateStream(ctx, c.Any().API, api.StreamSettings{RetentionAge: new(time.Hour)}, nil)
		if err == nil || !api.Classify(err).MayHaveApplied {
			t.Errorf("update = %v, want an error with an unknown outcome", err)
		}
	})
}

func TestAnUpdateReachesTheShardsOfItsBrokerAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n, id := c.Any(), c.Create("a/b", 1)[0]
		c.Archive(id, "one")
		c.Archive(id, "two")
		c.Settle()
		_, _, err := updateStream(t.Context(), n.API, api.StreamSettings{RetentionRecords: new(uint64(1))}, nil)
		check(t, err)
		c.Settle()
		if ends, err := n.Broker.Ends(t.Context(), id); err != nil || ends.Start != 1 {
			t.Errorf("first offset = %d, %v; want 1", ends.Start, err)
		}
	})
}

func TestAnExpiredStreamCannotBeReconfigured(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--auto-create"}}, func(t *testing.T, c *nodetest.Cluster) {
		defer c.PauseJob(job.Expiry)()
		s := c.Any().API.Streams
		_, err := s.Create(t.Context(), api.Caller{}, streamapi.CreateStreamRequest{Name: "a/b", TTL: time.Second})
		check(t, err)
		c.Advance(time.Minute)
		keep := func(config api.StreamConfig) (api.StreamConfig, error) { return config, nil }
		_, err = s.Reconfigure(t.Context(), api.Caller{}, streamapi.ReconfigureRequest{Stream: api.StreamRef{Name: "a/b"}, Change: keep})
		if !errors.Is(err, meta.ErrDeleted) {
			t.Errorf("reconfiguring an expired stream: %v, want it to be deleted", err)
		}
	})
}

func TestAnUpdateWhoseAnswerWasLostDoesNotOverwriteALaterOne(t *testing.T) {
	for name, update := range map[string]update{"stream": updateStream, "namespace": updateNamespace} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, interruptible(), func(t *testing.T, c *nodetest.Cluster) {
				c.Create("a/b", 1)
				c.Settle()
				s := c.Any().API
				ctx := aroundWrite(t.Context(), func(write func()) {
					c.KV.Inject(memkv.LoseAnswer)
					write()
					_, _, err := update(t.Context(), s, api.StreamSettings{RetentionAge: new(24 * time.Hour)}, nil)
					check(t, err)
				})
				_, _, err := update(ctx, s, api.StreamSettings{RetentionAge: new(time.Hour)}, nil)
				if err == nil || !api.Classify(err).MayHaveApplied {
					t.Errorf("first update = %v, want an error with an unknown outcome", err)
				}
				if got, _, err := update(t.Context(), s, api.StreamSettings{}, nil); err != nil || got.RetentionAge != 24*time.Hour {
					t.Errorf("retention = %v (error %v), want the 24h of the later update", got.RetentionAge, err)
				}
			})
		})
	}
}

func TestAnUpdateDoesNotMoveOnToANewStreamOfTheName(t *testing.T) {
	nodetest.Run(t, interruptible(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("a/b", 1)[0]
		ctx := aroundWrite(t.Context(), func(write func()) {
			c.Delete(id)
			c.Create("a/b", 1)
			write()
		})
		_, _, err := updateStream(ctx, c.Any().API, api.StreamSettings{RetentionAge: new(time.Hour)}, nil)
		if _, ok := errors.AsType[*api.StreamDeleted](err); !ok {
			t.Errorf("update = %v, want an error that the stream was deleted", err)
		}
	})
}
