package clientcert

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/security/certs"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

const (
	// issuer stands for all CAs of clients, in the rules and in the audit log.
	issuer    = "client-certificate"
	rulesFlag = "--kafka-client-rules"
)

// Verifier checks the certificates of clients. It is safe for concurrent use.
type Verifier struct {
	source *certs.Source
	rules  *oidc.RuleFile
}

// New reads a file of rules. The source must have CAs for clients. checkScopes validates the scopes of one rule.
func New(source *certs.Source, rulesPath string, checkScopes func([]string) error) (*Verifier, error) {
	rules, err := oidc.OpenRulesOf(rulesFlag, rulesPath, []string{issuer}, checkScopes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", rulesFlag, err)
	}
	return &Verifier{source: source, rules: rules}, nil
}

// Run reloads the rules until ctx ends.
func (v *Verifier) Run(ctx context.Context, logger *slog.Logger) { v.rules.Follow(ctx, logger) }

// Rules returns the file of rules.
func (v *Verifier) Rules() *oidc.RuleFile { return v.rules }

// Problems says why the file of rules cannot be used, if that is so.
func (v *Verifier) Problems() []problem.Problem { return v.rules.Problems() }

// Verify checks a chain at a time. The caller may have no scopes. It becomes outdated when the rules give it
// other scopes, or when its CA is no longer trusted.
func (v *Verifier) Verify(chain []*x509.Certificate, now time.Time) (*oidc.Caller, error) {
	var checked atomic.Uint64 // The last version of the CAs under which the chain was valid.
	checked.Store(v.source.ClientVersion())
	verified, err := v.source.VerifyClient(chain, now)
	if err != nil {
		return nil, err
	}
	withdrawn := func() bool {
		version := v.source.ClientVersion()
		if version == checked.Load() {
			return false
		}
		again, err := v.source.VerifyClient(chain, now)
		if err != nil {
			return true
		}
		if !again.CA.Equal(verified.CA) { // The claims and the expiry may differ.
			return true
		}
		checked.Store(version)
		return false
	}
	return v.rules.Apply(oidc.Verified{
		Issuer: issuer, Name: Name(verified.Leaf), Claims: claimsOf(verified.Leaf, verified.CA), Expires: verified.Expires, Withdrawn: withdrawn,
	}), nil
}
