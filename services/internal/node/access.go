package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs"
	"github.com/varve-io/varve/services/internal/security/clientcert"
)

// newAuthority returns the node's authority, or nil if the configuration turns tokens off.
func (n *Node) newAuthority() *access.Authority {
	cfg := n.opts.Config
	if !cfg.AuthEnabled() {
		return nil
	}
	return access.New(access.Options{
		Broker: meta.BrokerID(cfg.Broker), Optional: cfg.AuthMode() == run.AuthOptional, Providers: n.opts.providers,
		Certificates: n.opts.certificates, Logger: n.opts.Logger, Audit: auditOutput(cfg), Metrics: n.Registry, Now: n.opts.Now,
	})
}

// loadClientRules returns the verifier for the flags --kafka-client-*, or nil without them.
func loadClientRules(cfg *run.Config, source *certs.Source) (*clientcert.Verifier, error) {
	if cfg.Kafka.ClientRules == "" {
		return nil, nil
	}
	return clientcert.New(source, cfg.Kafka.ClientRules, access.CheckRuleScopes)
}

// auditOutput returns the handler for --audit-log, or nil without that flag.
func auditOutput(cfg *run.Config) slog.Handler {
	var out io.Writer = access.AuditFile(cfg.Auth.AuditLog)
	switch cfg.Auth.AuditLog {
	case "":
		return nil
	case "-":
		out = os.Stdout
	}
	return slog.NewJSONHandler(out, nil).WithAttrs([]slog.Attr{slog.String("broker", cfg.Broker)})
}

// checkAccess finds mistakes in the settings of tokens before anything is opened.
func checkAccess(cfg *run.Config) error {
	if _, err := cfg.SuppliedRootToken(); err != nil || cfg.Auth.AuditLog == "" {
		return err
	}
	if !cfg.AuthEnabled() {
		return errors.New("--audit-log is set, but tokens are off, so no caller has a name: add --auth")
	}
	if cfg.Auth.AuditLog != "-" {
		if _, err := access.AuditFile(cfg.Auth.AuditLog).Write(nil); err != nil {
			return fmt.Errorf("cannot write to --audit-log: %w", err)
		}
	}
	return nil
}

// openAccess reads the tokens and creates the root token. It comes before the broker opens, so
// that other brokers know this one's credential when it first calls them.
func (n *Node) openAccess(ctx context.Context) error {
	cfg := n.opts.Config
	supplied, err := cfg.SuppliedRootToken()
	if err != nil || n.Authority == nil {
		return err
	}
	n.step("reading the tokens")
	// These steps have shorter deadlines than a start. They are repeated together, because Bootstrap
	// must see a root token that its last attempt has stored.
	if err := run.RetryAtStart(ctx, func() error {
		if err := n.Authority.Open(ctx, n.Backend.Catalog); err != nil {
			return err
		}
		return n.Authority.Bootstrap(ctx, cfg.Data, supplied)
	}, meta.ErrConflict); err != nil {
		return err
	}
	if cfg.AuthMode() == run.AuthOptional {
		n.opts.Logger.Warn("tokens are optional, so a client without one has full access: restart with --auth=required when every client has a token")
	}
	n.Group.Go("tokens", n.Authority.Run)
	return nil
}

// brokersOnly makes the handler of a path refuse every credential except a broker's.
func (s *server) brokersOnly(path string, h http.Handler) (string, http.Handler) {
	return path, connect.Require(s.node.Authority, access.Peer, h)
}

// peerCredential returns what this broker presents to other brokers in its own calls.
func (s *server) peerCredential() string { return s.node.Authority.Broker().Token() }
