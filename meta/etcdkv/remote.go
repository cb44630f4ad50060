package etcdkv

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
)

// etcd's client uses every member that answers pings, even one that serves nothing. This file keeps a connection
// to each member in another process, and probes them all with the same linearizable read. A member is set aside
// only if another one answers, so an election or an overload changes nothing.

const (
	probeEvery, probeTimeout = 500 * time.Millisecond, 5 * time.Second
	// probeLag is the least time by which a member's answer may follow the first one.
	probeLag = 500 * time.Millisecond
	// probation is how long after a missed probe a member is used only if there is no other.
	probation = 30 * time.Second
)

var errOtherMember = errors.New("the member at this address is not another member of this catalog")

// remote is a member in another process.
type remote struct {
	client *clientv3.Client

	// These are guarded by remotes.mu.
	route  *route // nil while the member is set aside
	missed time.Time
}

func (m *remote) connected() bool {
	return m.client.ActiveConnection().GetState() == connectivity.Ready
}

func (m *remote) setAside() {
	if m.route != nil {
		m.route.withdraw()
		m.route = nil
	}
}

// remotes are the members in other processes that a store uses.
type remotes struct {
	mu      sync.Mutex
	urls    []string // The next round of probes connects to these.
	members map[string]*remote
	own     *route // See [remotes.pick].
	failure error  // Why the last round got no answer, or nil.
}

func (r *remotes) use(urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.urls = urls
}

// pick chooses at random among the members that answer. Without any it returns false, and a route through
// the given client that is withdrawn when one answers.
func (r *remotes) pick(otherwise *clientv3.Client) (*route, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var proven, onProbation []*route
	for _, m := range r.members {
		switch {
		case m.route == nil || !m.connected():
		case time.Since(m.missed) < probation:
			onProbation = append(onProbation, m.route)
		default:
			proven = append(proven, m.route)
		}
	}
	for _, routes := range [][]*route{proven, onProbation} {
		if len(routes) > 0 {
			return routes[rand.IntN(len(routes))], true
		}
	}
	if r.own == nil {
		r.own = newRoute(otherwise)
	}
	return r.own, false
}

// admit notes that a member has answered.
func (r *remotes) admit(m *remote) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.route == nil {
		m.route = newRoute(m.client)
	}
	if r.own != nil {
		r.own.withdraw()
		r.own = nil
	}
}

// judge sets aside the members whose probes failed, unless all did.
func (r *remotes) judge(members []*remote, errs []error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(errs, nil) {
		r.failure = errs[0]
		return
	}
	r.failure = nil
	for i, m := range members {
		if errs[i] != nil {
			m.missed = time.Now()
			m.setAside()
		}
	}
}

// setAsideDisconnected moves the calls that wait for a connection, even if no other member answers.
func (r *remotes) setAsideDisconnected() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.members {
		if !m.connected() {
			m.setAside()
		}
	}
}

func (r *remotes) anyConnected() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.members {
		if m.connected() {
			return true
		}
	}
	return false
}

func (r *remotes) lastFailure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

// probeRemotes probes until the store closes, and then closes the connections.
func (s *Store) probeRemotes() {
	var members []*remote
	for s.ctx.Err() == nil {
		members = s.connectRemotes()
		if len(members) > 0 {
			s.probeRound(members)
		}
		pause(s.ctx, probeEvery)
	}
	for _, m := range members {
		_ = m.client.Close()
	}
}

// connectRemotes makes the connections match the URLs. It does not wait for the network.
func (s *Store) connectRemotes() []*remote {
	r := &s.remotes
	r.mu.Lock()
	defer r.mu.Unlock()
	for url, m := range r.members {
		if slices.Contains(r.urls, url) {
			continue
		}
		delete(r.members, url)
		m.setAside()
		s.wg.Go(func() {
			pause(s.ctx, writeGrace)
			_ = m.client.Close()
		})
	}
	for _, url := range r.urls {
		if r.members[url] != nil {
			continue
		}
		client, err := clientv3.New(s.clientConfig(url))
		if err != nil {
			r.failure = err
			continue
		}
		r.members[url] = &remote{client: client}
	}
	return slices.Collect(maps.Values(r.members))
}

func (s *Store) clientConfig(urls ...string) clientv3.Config {
	expected := func(address string) string {
		name, _ := s.names.Load(address)
		text, _ := name.(string) // Until the members have been listed, any broker is accepted.
		return text
	}
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 20 * time.Second}
	reconnect.Backoff.MaxDelay = 2 * time.Second
	return secureClient(clientv3.Config{
		Endpoints: urls, TLS: s.tls, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
		MaxCallSendMsgSize: maxRequest,
		DialOptions:        []grpc.DialOption{grpc.WithDisableServiceConfig(), grpc.WithConnectParams(reconnect)},
	}, s.security, expected)
}

func (s *Store) probeRound(members []*remote) {
	ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
	defer cancel()
	began := time.Now()
	endSoon := sync.OnceFunc(func() { time.AfterFunc(probeLag+time.Since(began)/4, cancel) })
	errs := make([]error, len(members))
	var probes sync.WaitGroup
	for i, m := range members {
		probes.Go(func() {
			errs[i] = s.probe(ctx, m)
			if errs[i] == nil {
				s.remotes.admit(m)
				endSoon()
			}
		})
	}
	probes.Wait()
	s.remotes.judge(members, errs)
	if s.server != nil { // New calls then go to the member in this process, and the watches must follow.
		s.remotes.setAsideDisconnected()
	}
}

func (s *Store) probe(ctx context.Context, m *remote) error {
	r, err := m.client.Get(ctx, s.opt.Prefix)
	if err != nil {
		return err
	}
	// A member may publish a loopback address, which leads elsewhere from this machine.
	if s.server != nil && !s.isOtherMember(r.Header) {
		return errOtherMember
	}
	s.remoteTerm.Store(r.Header.RaftTerm)
	return nil
}

func (s *Store) isOtherMember(h *pb.ResponseHeader) bool {
	return h.ClusterId == uint64(s.server.Cluster().ID()) && h.MemberId != uint64(s.server.MemberID())
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
