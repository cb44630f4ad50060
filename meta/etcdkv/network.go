package etcdkv

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Network makes a member one of several, and lets brokers without a member of
// their own reach it ([Connect]).
type Network struct {
	ListenClients string            // URL brokers connect to, such as "http://10.0.0.1:2379"
	ListenPeers   string            // URL the other members connect to
	Members       map[string]string // name to peer URL of every member, this one included
	Join          bool              // the others run already, and were told of this member
	// For https URLs: files in PEM form. Both sides must show a certificate of the CA.
	Certificate, Key, CA string
	// Security, if set, makes all connections. The files above then serve only the first requests
	// of a member that has no files of its own.
	Security Security
}

func (n Network) validate(name string) error {
	for what, u := range map[string]string{"clients": n.ListenClients, "peers": n.ListenPeers} {
		if checkURL(u) != nil {
			return meta.Invalidf("catalog: the URL to listen on for %s is %q: want http://HOST:PORT or https://HOST:PORT", what, u)
		}
		if strings.HasPrefix(u, "https:") && (n.Certificate == "" || n.Key == "" || n.CA == "") {
			return meta.Invalidf("catalog: %s needs a certificate, a key and a CA", u)
		}
	}
	seen := map[string]bool{}
	for member, u := range n.Members {
		if err := checkURL(u); err != nil {
			return meta.Invalidf("catalog: the URL of member %s is %w", member, err)
		}
		if seen[u] {
			return meta.Invalidf("catalog: two members have the URL %s", u)
		}
		seen[u] = true
	}
	if n.Members[name] == "" {
		return meta.Invalidf("catalog: member %q is not in the list of members", name)
	}
	return nil
}

// network starts etcd with its network front. A member without files tries until ctx ends,
// because the member list may change between begin and etcd's own request for it.
func network(ctx context.Context, opt Options, log *zap.Logger) (running, error) {
	clients, err := bindable(ctx, opt.Network.ListenClients, "--catalog-listen")
	if err != nil {
		return running{}, err
	}
	peers, err := bindable(ctx, opt.Network.ListenPeers, "--catalog-peer-listen")
	if err != nil {
		return running{}, err
	}
	if hasLog(opt.Dir) { // its files say who the members are
		return startEtcd(opt, log, beginning{members: opt.Network.Members}, clients, peers)
	}
	for wait := newWaiting(opt); ; {
		how, err := begin(ctx, opt, peers)
		if err != nil {
			return running{}, err
		}
		m, err := startEtcd(opt, log, how, clients, peers)
		switch {
		case err == nil && how.join != 0 && m.server.Cluster().ID() != how.join:
			m.abort()
			if err := os.RemoveAll(filepath.Join(opt.Dir, "member")); err != nil {
				return running{}, err
			}
			err = errors.New("a member of another catalog answered")
		case err == nil, hasLog(opt.Dir), environment(opt.Dir, err) != nil:
			return m, err
		}
		if err := wait.pause(ctx, 5*opt.Tick, err.Error()); err != nil {
			return running{}, err
		}
	}
}

// startEtcd starts etcd on the given addresses.
func startEtcd(opt Options, log *zap.Logger, how beginning, clients, peers url.URL) (running, error) {
	n := opt.Network
	advertised, err := url.Parse(n.ListenClients)
	if err != nil {
		return running{}, err
	}
	mine, err := url.Parse(n.Members[opt.Name])
	if err != nil {
		return running{}, err
	}
	var members []string
	for name, u := range how.members {
		members = append(members, name+"="+u)
	}
	slices.Sort(members)
	info := n.tlsInfo()
	c := embed.NewConfig()
	shorten(c, opt)
	c.Name, c.Dir = opt.Name, opt.Dir
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{clients}, []url.URL{told(*advertised, *mine)}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{peers}, []url.URL{*mine}
	c.InitialCluster, c.InitialClusterToken = strings.Join(members, ","), how.token
	if how.join != 0 {
		c.ClusterState = embed.ClusterStateFlagExisting
	}
	c.ClientTLSInfo, c.PeerTLSInfo = info, info
	c.EnableGRPCGateway = false
	c.TickMs, c.ElectionMs = uint(opt.Heartbeat/time.Millisecond), uint(opt.ElectionTimeout/time.Millisecond)
	c.AutoCompactionMode, c.AutoCompactionRetention = embed.CompactorModeRevision, fmt.Sprint(opt.KeepRevisions)
	c.QuotaBackendBytes = opt.ceiling()
	c.MaxTxnOps, c.MaxRequestBytes = kvstore.MaxOps, maxRequest
	c.UnsafeNoFsync = opt.NoSync
	c.WatchProgressNotifyInterval = progress
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(log)
	if n.Security != nil {
		return startSecure(opt, log, c)
	}
	if peers.Scheme == "http" {
		return startPlain(c, log)
	}
	return startEmbedded(c)
}

// told is the URL that clients are told: one that listens on all addresses is reached where
// the other members reach it.
func told(listen, peer url.URL) url.URL {
	if ip := net.ParseIP(listen.Hostname()); ip != nil && ip.IsUnspecified() {
		listen.Host = net.JoinHostPort(peer.Hostname(), listen.Port())
	}
	return listen
}

// ConnectOptions say where the catalog's members are. Only Endpoints is needed.
type ConnectOptions struct {
	Endpoints []string // of one or more members, "http://10.0.0.1:2379"
	TLS       *tls.Config
	Security  Security      // If set, it makes all connections, and TLS must be nil.
	Prefix    string        // "" means "varve/", as in Options
	Timeout   time.Duration // until the first answer; 0 means 10 s
}

// Connect opens the catalog's store on members in other processes, or on an etcd
// that is run separately. Such an etcd must allow transactions of kvstore.MaxOps
// operations and kvstore.MaxRequestBytes. meta.ErrUnavailable when none answers.
func Connect(ctx context.Context, opt ConnectOptions) (*Store, error) {
	set(&opt.Timeout, 10*time.Second)
	s := newStore(Options{Prefix: opt.Prefix}.withDefaults(), nil, &failure{done: make(chan struct{})})
	s.tls, s.told, s.security = opt.TLS, opt.Endpoints, opt.Security
	client, err := clientv3.New(s.clientConfig(opt.Endpoints...))
	if err != nil {
		return nil, meta.Errorf(meta.ErrUnavailable, "catalog at %q: %w", opt.Endpoints, err)
	}
	s.client = client
	s.remotes.use(clientEndpoints(s.security, opt.Endpoints))
	s.wg.Go(s.probeRemotes)
	first, cancel := context.WithTimeout(ctx, opt.Timeout)
	defer cancel()
	_, _, _, err = s.Get(first, "cluster")
	for errors.Is(err, meta.ErrUnavailable) && first.Err() == nil { // The members may be electing a leader.
		time.Sleep(s.opt.Tick)
		if _, _, _, again := s.Get(first, "cluster"); again == nil || first.Err() == nil {
			err = again
		}
	}
	if err != nil {
		s.Close()
		return nil, meta.Errorf(meta.ErrUnavailable, "catalog at %q does not answer: %w%s; start its members, or set --catalog-endpoints to their --catalog-listen URLs",
			opt.Endpoints, err, dialErrors(ctx, opt.Endpoints, opt.Security))
	}
	s.wg.Go(s.follow)
	return s, nil
}

// dialErrors says why endpoints cannot be reached; etcd's client reports only a timeout.
func dialErrors(ctx context.Context, endpoints []string, security Security) (text string) {
	for _, e := range endpoints {
		if c, err := dialOnce(ctx, hostOf(e), security); err != nil {
			text += "; " + err.Error()
		} else {
			_ = c.Close() // nothing was sent
		}
	}
	return text
}

func dialOnce(ctx context.Context, address string, security Security) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if security != nil {
		return security.Dial(ctx, "", address, clientProtocol)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// follow looks now and then who the members are, as those that were named may all be
// replaced while this process runs.
func (s *Store) follow() {
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, s.opt.MaintainEvery)
		_, _ = s.list(ctx) // the next time, if not now
		<-ctx.Done()
		cancel()
	}
}

// heed has a client that was told of some members use all of them. Those it was told of
// stay: they may be the only way from here.
func (s *Store) heed(all []*etcdserverpb.Member) {
	if len(s.told) == 0 {
		return
	}
	urls := slices.Clone(s.told)
	s.names.Clear()
	for _, m := range all {
		if !m.IsLearner {
			urls = append(urls, m.ClientURLs...)
			for _, u := range m.ClientURLs {
				s.names.Store(hostOf(u), m.Name)
			}
		}
	}
	urls = clientEndpoints(s.security, urls)
	slices.Sort(urls)
	urls = slices.Compact(urls)
	s.client.SetEndpoints(urls...)
	s.remotes.use(urls)
}
