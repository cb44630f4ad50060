package etcdkv

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	// mostMembers bounds the members: more would only make every write slower.
	mostMembers = 5
	// lookTimeout is how long a member may take to say how it is.
	lookTimeout = 2 * time.Second
)

// ErrRemoved is for a member that the others have removed, for good.
var ErrRemoved = errors.New("no longer a member of the catalog")

func noMember(dir string) error {
	return meta.Errorf(ErrRemoved, "this broker's member was removed from the catalog: start the broker with --catalog-endpoints in place of --catalog-peers; "+
		"or move %s aside, `varve cluster member add` it again, and start it", dir)
}

// Members lists the members by name, and how each is. It needs no quorum: without one it
// says what this member last knew.
func (s *Store) Members(ctx context.Context) ([]catalog.Keeper, error) {
	list, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]catalog.Keeper, len(list))
	if s.server != nil && s.opt.Network == nil {
		all[0] = catalog.Keeper{Name: s.opt.Name, Leader: true, Bytes: s.view.Load().size()}
		return all, nil
	}
	var looking sync.WaitGroup
	for i, m := range list {
		looking.Go(func() { all[i] = s.look(ctx, m) })
	}
	looking.Wait()
	slices.SortFunc(all, func(a, b catalog.Keeper) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Peer, b.Peer)) })
	return all, nil
}

func (s *Store) list(ctx context.Context) ([]*etcdserverpb.Member, error) {
	quick, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	r, err := ask(quick, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.MemberListResponse, error) {
		return c.MemberList(ctx)
	})
	if err != nil && ctx.Err() == nil {
		r, err = s.client.MemberList(ctx, clientv3.WithSerializable())
	}
	if err != nil {
		return nil, translate(err, meta.ErrUnavailable)
	}
	s.heed(r.Members)
	return r.Members, nil
}

// look asks a member how it is.
func (s *Store) look(ctx context.Context, m *etcdserverpb.Member) catalog.Keeper {
	k := catalog.Keeper{Name: m.Name, Joining: m.IsLearner}
	if len(m.PeerURLs) > 0 {
		k.Peer = m.PeerURLs[0]
	}
	if len(m.ClientURLs) == 0 {
		k.Trouble = "was never started"
		return k
	}
	k.Client = m.ClientURLs[0]
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	config := secureClient(clientv3.Config{Endpoints: m.ClientURLs, TLS: s.tls, Logger: zap.NewNop()}, s.security, func(string) string { return m.Name })
	c, err := clientv3.New(config)
	if err != nil {
		k.Trouble = err.Error()
		return k
	}
	defer c.Close()
	switch r, err := c.Status(ctx, config.Endpoints[0]); {
	case err != nil:
		k.Trouble = "gives no answer"
	case r.Header.GetMemberId() != m.ID:
		k.Trouble = "is not the member that answers at " + k.Client
	case r.Leader == 0:
		k.Trouble = "finds no leader among the members"
	case len(r.Errors) > 0:
		k.Trouble = strings.Join(r.Errors, ", ")
	default:
		k.Leader, k.Bytes = r.Leader == m.ID, r.DbSize
	}
	return k
}

// AddMember tells the members of one more, at that URL, whose broker is started then with
// [Network]. It begins to count once it has copied the catalog. Errors: meta.ErrExists
// when there is one at that URL, meta.ErrInvalid when there can't be one more now.
func (s *Store) AddMember(ctx context.Context, peer string) error {
	if err := checkURL(peer); err != nil {
		return meta.Invalidf("a member's URL is %w", err)
	}
	if s.security != nil {
		peer = withScheme(s.security.Scheme(), peer)
	}
	all, err := s.Members(ctx)
	if err != nil {
		return err
	}
	if all[0].Peer == "" {
		return meta.Invalidf("the catalog runs only on broker %s, and other brokers cannot reach it: start that broker with --catalog-peers %s=http://HOST:PORT and --catalog-listen http://HOST:PORT first", all[0].Name, all[0].Name)
	}
	for _, k := range all {
		switch {
		case hostOf(k.Peer) == hostOf(peer):
			return meta.Errorf(meta.ErrExists, "the catalog has a member at %s already, %s: remove that member first if its directory is lost", peer, named(k))
		case k.Joining:
			return meta.Invalidf("the catalog's member at %s has not joined yet: start its broker and wait for it, or remove it; only one can join at a time", k.Peer)
		}
	}
	if len(all) >= mostMembers {
		return meta.Invalidf("the catalog has %d members, and more would only make it slower: start the broker with --catalog-endpoints, it needs no member of its own", len(all))
	}
	return reconfigure(ctx, func() error {
		_, err := sendOnce(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.MemberAddResponse, error) {
			return c.MemberAddAsLearner(ctx, []string{peer})
		})
		return err
	})
}

// reconfigure waits until the members are well: etcd changes them only when those that
// would be needed have been connected for some seconds.
func reconfigure(ctx context.Context, change func() error) error {
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		err := change()
		if known := rpctypes.Error(err); err != nil && !errors.Is(known, rpctypes.ErrUnhealthy) && !errors.Is(known, rpctypes.ErrMemberNotEnoughStarted) {
			err = backoff.Permanent(err)
		}
		return struct{}{}, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(200*time.Millisecond)), backoff.WithMaxElapsedTime(20*time.Second))
	return translate(err, meta.ErrUnknown)
}

// RemoveMember ends a member's membership for good, by name or URL. Its directory can't
// be used again. One that is running is removed only where running says so: its [Store]
// fails with [ErrRemoved] then. Errors: meta.ErrNotFound when there is no such member,
// meta.ErrInvalid when the others could not go on without it.
func (s *Store) RemoveMember(ctx context.Context, name string, running bool) error {
	list, err := s.list(ctx)
	if err != nil {
		return err
	}
	all, err := s.Members(ctx)
	if err != nil {
		return err
	}
	for _, k := range all {
		if checkURL(name) == nil && hostOf(k.Peer) == hostOf(name) { // The scheme changes with TLS.
			name = k.Peer
		}
	}
	if err := mayLeave(all, name, running); err != nil {
		return err
	}
	for _, m := range list {
		if m.Name == name || slices.Contains(m.PeerURLs, name) {
			return reconfigure(ctx, func() error {
				_, err := sendOnce(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.MemberRemoveResponse, error) {
					return c.MemberRemove(ctx, m.ID)
				})
				return err
			})
		}
	}
	return meta.Errorf(meta.ErrNotFound, "the catalog has no member %q", name)
}

// mayLeave says why a member must not be removed now. Pure.
func mayLeave(all []catalog.Keeper, name string, running bool) error {
	at := slices.IndexFunc(all, func(k catalog.Keeper) bool { return name != "" && (k.Name == name || k.Peer == name) })
	if at < 0 {
		var names []string
		for _, k := range all {
			names = append(names, named(k))
		}
		return meta.Errorf(meta.ErrNotFound, "the catalog has no member %q: its members are %s", name, strings.Join(names, ", "))
	}
	out, rest := all[at], slices.Delete(slices.Clone(all), at, at+1)
	if out.Joining {
		return nil
	}
	var away []string
	count := 0
	for _, k := range rest {
		if !k.Joining {
			count++
			if k.Trouble != "" {
				away = append(away, named(k)+" ("+k.Trouble+")")
			}
		}
	}
	_, runs := catalog.Spare(rest)
	switch {
	case count == 0:
		return meta.Invalidf("%s is the only member that has the catalog, and removing it would lose the catalog: add another member first", named(out))
	case !runs:
		return meta.Invalidf("without %s the catalog would be unavailable, because more than half of the %d others must run: start %s first", named(out), count, strings.Join(away, ", "))
	case out.Trouble == "" && !running:
		return meta.Invalidf("%s is running, and its broker exits when it is removed: stop that broker first, or start it with --catalog-endpoints in place of --catalog-peers; or pass --running", named(out))
	}
	return nil
}

func named(k catalog.Keeper) string { return cmp.Or(k.Name, k.Peer) }

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Port() == "" || u.Path != "" || u.Scheme != "http" && u.Scheme != "https" {
		return fmt.Errorf("%q: want http://HOST:PORT or https://HOST:PORT", text)
	}
	return nil
}

// seat brings what the members know of this one in line with how it was started: where
// it is reached, and that it counts, once it has the catalog.
func (s *Store) seat(ctx context.Context) error {
	me, want := s.server.Cluster().Member(s.server.MemberID()), s.opt.Network.Members[s.opt.Name]
	if me == nil || !me.IsLearner && slices.Equal(me.PeerURLs, []string{want}) {
		return nil
	}
	id := uint64(me.ID)
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		if s.failed.failed() {
			return struct{}{}, backoff.Permanent(s.failed.err)
		}
		if me = s.server.Cluster().Member(me.ID); me != nil && me.IsLearner {
			_, err := s.server.PromoteMember(ctx, id)
			return struct{}{}, err
		}
		_, err := s.client.MemberUpdate(ctx, id, []string{want})
		return struct{}{}, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(200*time.Millisecond)), backoff.WithMaxElapsedTime(s.opt.StartTimeout))
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "catalog in %s: the other members did not accept this member: %w", s.opt.Dir, err)
	}
	return nil
}

// clientTLS is how this process speaks to members that want certificates.
func (n *Network) clientTLS() (*tls.Config, error) {
	if n == nil || n.CA == "" || n.Security != nil {
		return nil, nil
	}
	return n.tlsInfo().ClientConfig()
}
