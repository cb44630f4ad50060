package backend

import (
	"context"
	"log/slog"
	"net"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// LoadCerts loads the certificates that a configuration names. It returns nil if it names none.
func LoadCerts(cfg *run.Config, logger *slog.Logger) (*certs.Source, error) {
	t := cfg.TLS
	if t.Dir == "" && t.Cert == "" {
		return nil, nil
	}
	source, err := certs.Load(certs.Options{
		Dir: t.Dir, Broker: cfg.Broker, Cert: t.Cert, Key: t.Key, ClientCA: cfg.Kafka.ClientCA, Permissive: t.Permissive, Logger: logger,
	})
	if err != nil {
		return nil, &run.UsageError{Err: err}
	}
	return source, nil
}

// security returns the security of the catalog's connections, or nil if they are plaintext.
func (b *Backend) security() etcdkv.Security {
	if !b.opts.Certs.Mutual() {
		return nil
	}
	return catalogSecurity{b.opts.Certs, peer.NewDialer(peer.DialOptions{Certs: b.opts.Certs})}
}

// catalogSecurity implements [etcdkv.Security] with the broker's certificate.
type catalogSecurity struct {
	source *certs.Source
	dialer *peer.Dialer
}

func (s catalogSecurity) Listen(l net.Listener, protocol string) net.Listener {
	plaintext := certs.Drop
	if s.source.Permissive() {
		plaintext = certs.Serve
	}
	return certs.Listen(l, s.source.BrokersOnlyConfig(protocol), plaintext)
}

func (s catalogSecurity) Dial(ctx context.Context, member, address, protocol string) (net.Conn, error) {
	return s.dialer.DialCatalog(ctx, member, address, protocol)
}

func (s catalogSecurity) Admit(conn net.Conn, member string) error {
	return s.source.Admit(certs.CallerOf(conn), member)
}

func (s catalogSecurity) Scheme() string {
	if s.source.Permissive() {
		return "http"
	}
	return "https"
}
