package access

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// planRoot returns the next change that makes a secret the root token's. The tokens under an
// existing root token stay valid. Those that the revocation of one has left behind are deleted.
func (a *Authority) planRoot(s *state, secret string) *catalog.TokenChange {
	if s.isRoot(secret) {
		return nil
	}
	if orphans := s.descendants(rootID); s.tokens[rootID] == nil && len(orphans) > 0 {
		return deletion(orphans)
	}
	everything := Target{Extent: Everything}
	row := catalog.TokenRow{
		ID: rootID, Hash: digestOf(secret).String(), Scopes: scopes{{allVerbs(everything), everything}}.strings(), Created: meta.MicrosOf(a.opts.Now()),
		SCRAM: scramKeys(rootID, secret),
	}
	if a.catalog.Enabled(catalog.FeatureSafeDefaults) {
		row.Replaced = slices.DeleteFunc(s.rootHashes(), func(hash string) bool { return hash == row.Hash })
	}
	return &catalog.TokenChange{Put: []catalog.TokenRow{row}}
}

// rootHashes returns the hashes of all known secrets of the root token, the present one and earlier ones.
func (s *state) rootHashes() []string {
	hashes := slices.Clone(s.supplied)
	if root := s.tokens[rootID]; root != nil {
		hashes = append(hashes, root.row.Hash)
		hashes = append(hashes, root.row.Replaced...)
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// wasReplaced reports whether the root token had that secret earlier. Unlike state.supplied, a restore keeps this.
func (s *state) wasReplaced(d digest) bool {
	root := s.tokens[rootID]
	return root != nil && slices.Contains(root.row.Replaced, d.String())
}

// hasRoot reports whether the cluster has a root token that works.
func (s *state) hasRoot() bool { return s.tokens[rootID] != nil && !s.tokens[rootID].row.Disabled }

func (s *state) isRoot(secret string) bool {
	return s.hasRoot() && s.find(digestOf(secret)) == s.tokens[rootID]
}

// ResetRoot gives the root token a new secret and returns it. The caller has authorized
// [Recover].
func (a *Authority) ResetRoot(ctx context.Context) (string, error) {
	secret := NewSecret()
	if err := a.change(ctx, func(s *state) (*catalog.TokenChange, error) { return a.planRoot(s, secret), nil }); err != nil {
		return "", err
	}
	return secret, nil
}

// Bootstrap writes the recovery key to the data directory and makes sure that the cluster has a
// root token. supplied is the root token from the operator's file, or "".
func (a *Authority) Bootstrap(ctx context.Context, dir, supplied string) error {
	if err := WriteSecret(filepath.Join(dir, RecoveryKeyFile), a.recoveryKey); err != nil {
		return fmt.Errorf("writing the recovery key: %w", err)
	}
	if supplied != "" {
		if err := a.installRoot(ctx, supplied); err != nil {
			return fmt.Errorf("installing the root token of --root-token-file: %w", err)
		}
	}
	if err := a.generateRoot(ctx, filepath.Join(dir, RootTokenFile)); err != nil {
		return fmt.Errorf("creating the root token: %w", err)
	}
	return nil
}

// installRoot makes a supplied secret the root token's, unless that was done before.
func (a *Authority) installRoot(ctx context.Context, secret string) error {
	d := digestOf(secret)
	err := a.change(ctx, func(s *state) (*catalog.TokenChange, error) {
		if slices.Contains(s.supplied, d.String()) || s.wasReplaced(d) {
			return nil, nil
		}
		if other := s.find(d); other != nil && other != s.tokens[rootID] {
			return nil, meta.Invalidf("the file holds the secret of %s: write a new one with \"varve token generate\"", other)
		}
		change := a.planRoot(s, secret)
		if change == nil {
			change = new(catalog.TokenChange)
		}
		if len(change.Delete) == 0 {
			change.Supplied = d.String()
		}
		return change, nil
	})
	if err == nil && !a.state.Load().isRoot(secret) {
		a.opts.Logger.Warn("the token in --root-token-file was replaced or revoked and no longer works: put a new one from \"varve token generate\" into the file")
	}
	return err
}

// generateRoot creates a root token if the cluster has none. Of several brokers that try at once,
// one succeeds. The secret is on disk before the catalog has its hash, so a crash cannot lose it,
// and it gets its final name afterwards, so that file never holds the secret of a failed attempt.
func (a *Authority) generateRoot(ctx context.Context, path string) error {
	pending := path + ".new"
	data, err := os.ReadFile(pending)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	secret := strings.TrimSpace(string(data)) // From a start that was interrupted.
	if !a.state.Load().hasRoot() {
		secret = NewSecret()
		if err := WriteSecret(pending, secret); err != nil {
			return err
		}
		err := a.change(ctx, func(s *state) (*catalog.TokenChange, error) {
			if s.hasRoot() {
				return nil, nil
			}
			return a.planRoot(s, secret), nil
		})
		if err != nil {
			return err
		}
	}
	if secret == "" {
		return nil
	}
	if !a.state.Load().isRoot(secret) {
		a.opts.Logger.Info("another broker has created the root token in its data directory; \"varve token root\" issues a new one from any broker's")
		return os.Remove(pending)
	}
	if err := rename(pending, path); err != nil {
		return err
	}
	a.opts.Logger.Info("created the root token", "file", path)
	return nil
}
