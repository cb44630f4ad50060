package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Tokens has what brokers need to check credentials: the hashes of the clients' tokens, and the brokers' public keys.
type Tokens struct{ c *Catalog }

// TokenRow is what is kept of a client's token: never the token itself.
type TokenRow struct {
	ID       string      `json:"id"`     // a name, as of a namespace
	Hash     string      `json:"hash"`   // SHA-256 of the token, in hex
	Scopes   []string    `json:"scopes"` // what it allows, "VERB:NAMESPACE[/PREFIX]" each
	Created  meta.Micros `json:"created"`
	Expires  meta.Micros `json:"expires,omitempty"`  // 0: never
	Disabled bool        `json:"disabled,omitempty"` // as after a restore, until an operator says otherwise

	// SCRAM has the stored key and the server key of RFC 5802 for SHA-256, and then for SHA-512.
	SCRAM []byte `json:"scram,omitempty"`
	// Replaced has the hashes of the root token's earlier secrets, so that a restored cluster refuses them too. It needs [FeatureSafeDefaults].
	Replaced []string `json:"replaced,omitempty"`
}

type tokenWire struct {
	Level uint16 `json:"level"`
	TokenRow
}

func encodeToken(t TokenRow) []byte {
	if len(t.Replaced) > 0 {
		return encode(tokenWire{safeDefaultsLevel, t})
	}
	if t.hasGroupScope() {
		return encode(tokenWire{migrationLevel, t})
	}
	if len(t.SCRAM) > 0 {
		return encode(tokenWire{recoveryLevel, t})
	}
	return encode(tokenWire{Level, t})
}

func decodeToken(kv kvstore.KeyValue) (TokenRow, error) {
	w, err := decode(kv, safeDefaultsLevel, func(w *tokenWire) uint16 { return w.Level })
	if err == nil && tokenKey(w.ID) != kv.Key {
		err = misplaced(kv, "token "+w.ID)
	}
	return w.TokenRow, err
}

// List lists all tokens by id.
func (x Tokens) List(ctx context.Context) ([]TokenRow, error) {
	items, _, err := readAll(ctx, x.c.kv, dirTokens)
	var rows []TokenRow
	for _, kv := range items {
		if err == nil {
			err = push(&rows, kv, decodeToken)
		}
	}
	return rows, err
}

// commit is commitJournaled for a change of tokens.
func (x Tokens) commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	var rows []kvstore.Op
	for _, op := range t.Then {
		if strings.HasPrefix(op.Key, dirTokens) {
			rows = append(rows, pending(op))
		}
	}
	if len(rows) > kvstore.MaxOps/8 { // The transaction may be too large with all of its rows twice.
		rows = []kvstore.Op{pending(kvstore.Op{Key: keyLevel, Value: encodeNumber(uint64(x.c.Level()))})} // See needsCheckpoint.
	}
	return x.c.commit(ctx, kvstore.Transaction{If: t.If, Then: slices.Concat(t.Then, rows)})
}
