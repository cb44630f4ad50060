package node

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/varve-io/varve/sdk/textfile"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// loadProviders returns the verifier for the flags --oidc-*, or nil without them. It contacts no provider.
func loadProviders(cfg *run.Config, logger *slog.Logger) (*oidc.Verifier, error) {
	c := &cfg.Auth.OIDC
	switch {
	case len(c.Issuers)+len(c.Audiences)+len(c.LoginScopes)+len(c.MachineClients)+len(c.NameClaims)+len(c.TokenFiles) == 0 && c.Rules+c.CA+c.ClientID+c.ClientSecretFile == "":
		return nil, nil
	case len(c.Issuers) == 0 || c.Rules == "":
		return nil, errors.New("an identity provider needs both --oidc-issuer and --oidc-rules")
	case len(c.Audiences)+len(c.MachineClients) == 0 && (c.ClientID == "" || len(c.Issuers) > 1), slices.Contains(c.Audiences, ""):
		return nil, errors.New("--oidc-audience is missing: without it, tokens for other services would be accepted")
	case !cfg.AuthEnabled():
		return nil, errors.New("--oidc-issuer is set, but tokens are off: add --auth")
	}
	o := oidc.Options{
		Issuers: c.Issuers, Audiences: c.Audiences, MachineClients: c.MachineClients, NameClaims: c.NameClaims,
		Client: oidc.Client{ID: c.ClientID, Scopes: c.LoginScopes}, Logger: logger,
	}
	if len(o.NameClaims) == 0 {
		o.NameClaims = []string{"email"}
	}
	var err error
	if o.TokenFiles, err = discoveryTokenFiles(c); err != nil {
		return nil, fmt.Errorf("--oidc-discovery-token-file: %w", err)
	}
	if o.Rules, err = oidc.OpenRules(c.Rules, c.Issuers, access.CheckRuleScopes); err != nil {
		return nil, fmt.Errorf("--oidc-rules: %w", err)
	}
	if c.ClientSecretFile != "" {
		text, err := textfile.Read(c.ClientSecretFile)
		if err != nil { // The path may be the secret itself.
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

// discoveryTokenFiles returns the paths by issuer. Its errors quote no path, which may be the token itself.
func discoveryTokenFiles(c *run.OIDC) (map[string]string, error) {
	files := map[string]string{}
	for _, setting := range c.TokenFiles {
		issuer, path, _ := strings.Cut(setting, "=")
		if !slices.Contains(c.Issuers, issuer) || path == "" || files[issuer] != "" {
			return nil, errors.New("write ISSUER=FILE, at most once for each URL of --oidc-issuer")
		}
		if _, err := textfile.Read(path); err != nil {
			return nil, fmt.Errorf("cannot read the file for %s: %w", issuer, errors.Unwrap(err))
		}
		files[issuer] = path
	}
	return files, nil
}

func systemRootsWith(path string) (*x509.CertPool, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	text, err := textfile.Read(path)
	if err == nil && !roots.AppendCertsFromPEM(text) {
		err = fmt.Errorf("%s holds no PEM certificate", path)
	}
	return roots, err
}
