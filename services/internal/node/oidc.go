package node

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// loadProviders returns the verifier for the flags --oidc-*, or nil without them. It contacts no provider.
func loadProviders(cfg *run.Config, logger *slog.Logger) (*oidc.Verifier, error) {
	c := &cfg.Auth.OIDC
	switch {
	case len(c.Issuers)+len(c.Audiences)+len(c.LoginScopes) == 0 && c.Rules+c.CA+c.ClientID+c.ClientSecretFile == "":
		return nil, nil
	case len(c.Issuers) == 0 || c.Rules == "":
		return nil, errors.New("an identity provider needs both --oidc-issuer and --oidc-rules")
	case len(c.Audiences) == 0 && (c.ClientID == "" || len(c.Issuers) > 1), slices.Contains(c.Audiences, ""):
		return nil, errors.New("--oidc-audience is missing: without it, tokens for other services would be accepted")
	case !cfg.AuthEnabled():
		return nil, errors.New("--oidc-issuer is set, but tokens are off: add --auth")
	}
	o := oidc.Options{Issuers: c.Issuers, Audiences: c.Audiences, Client: oidc.Client{ID: c.ClientID, Scopes: c.LoginScopes}, Logger: logger}
	text, err := os.ReadFile(c.Rules)
	if err == nil {
		o.Rules, err = oidc.ParseRules(text, c.Issuers, access.CheckRuleScopes)
	}
	if err != nil {
		return nil, fmt.Errorf("--oidc-rules: %w", err)
	}
	if c.ClientSecretFile != "" {
		if text, err = os.ReadFile(c.ClientSecretFile); err != nil { // The path may be the secret itself.
			return nil, fmt.Errorf("cannot read --oidc-client-secret-file: %w", errors.Unwrap(err))
		}
		o.Client.Secret = strings.TrimSpace(string(text))
	}
	if c.CA != "" {
		if o.Roots, err = systemRootsWith(c.CA); err != nil {
			return nil, fmt.Errorf("--oidc-ca: %w", err)
		}
	}
	v, err := oidc.New(o)
	if err != nil {
		return nil, fmt.Errorf("--oidc-issuer: %w", err)
	}
	return v, nil
}

func systemRootsWith(path string) (*x509.CertPool, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	text, err := os.ReadFile(path)
	if err == nil && !roots.AppendCertsFromPEM(text) {
		err = fmt.Errorf("%s holds no PEM certificate", path)
	}
	return roots, err
}

// signIns implements [oidc.Gate].
type signIns struct{ authority *access.Authority }

func (s signIns) Refused(r *http.Request) {
	s.authority.AuditSignIn(r.Context(), access.OriginOf(r.RemoteAddr, r.Header))
}

func (s signIns) Admit(r *http.Request, token string) error {
	_, release, err := s.authority.Admit(r.Context(), access.Bearer(token), access.OriginOf(r.RemoteAddr, r.Header))
	if err == nil {
		release()
	}
	return err
}
