package catalog

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// These keys are in no snapshot, and format level 1 never reads them. They hold no secret.
const (
	keyTokenVersion = "access/version"   // A random value that every change of the set replaces.
	dirBrokerKeys   = "access/keys/"     // One row for each recent start of a broker, on a lease.
	dirSupplied     = "access/supplied/" // The hashes of the root tokens that came from a file.
)

// BrokerKey is the public part of the credentials that a broker generates when it starts.
type BrokerKey struct {
	ID           string        `json:"id"`
	Broker       meta.BrokerID `json:"broker"`
	Public       []byte        `json:"public"`   // The Ed25519 key that verifies the broker's JWTs.
	PeerHash     string        `json:"peer"`     // The SHA-256 of its credential for other brokers, in hex.
	RecoveryHash string        `json:"recovery"` // The SHA-256 of its recovery key, in hex.
}

type brokerKeyWire struct {
	Level uint16 `json:"level"`
	BrokerKey
}

func decodeBrokerKey(kv kvstore.KeyValue) (BrokerKey, error) {
	w, err := decode(kv, Level, func(w *brokerKeyWire) uint16 { return w.Level })
	return w.BrokerKey, err
}

// TokenSet is everything that a broker needs to check credentials, read at one revision.
type TokenSet struct {
	Version  string // See [Tokens.Version].
	Tokens   []TokenRow
	Keys     []BrokerKey
	Supplied []string // See [TokenChange.Supplied].
	// Unreadable says which rows were left out. One damaged row does not disable the others.
	Unreadable error
}

// Version returns a value that changes with every [Tokens.Change] and
// [Tokens.PublishBrokerKey]. It is empty before the first.
func (x Tokens) Version(ctx context.Context) (string, error) {
	kv, _, _, err := x.c.kv.Get(ctx, keyTokenVersion)
	return string(kv.Value), err
}

// Load reads all tokens and broker keys.
func (x Tokens) Load(ctx context.Context) (set TokenSet, err error) {
	version, _, at, err := x.c.kv.Get(ctx, keyTokenVersion)
	if err != nil {
		return set, err
	}
	set.Version = string(version.Value)
	for dir, add := range map[string]func(kvstore.KeyValue) error{
		dirTokens:     func(kv kvstore.KeyValue) error { return push(&set.Tokens, kv, decodeToken) },
		dirBrokerKeys: func(kv kvstore.KeyValue) error { return push(&set.Keys, kv, decodeBrokerKey) },
		dirSupplied: func(kv kvstore.KeyValue) error {
			set.Supplied = append(set.Supplied, strings.TrimPrefix(kv.Key, dirSupplied))
			return nil
		},
	} {
		items, _, err := readOnce(ctx, x.c.kv, dir, at)
		if err != nil {
			return TokenSet{}, err
		}
		for _, kv := range items {
			set.Unreadable = errors.Join(set.Unreadable, add(kv))
		}
	}
	return set, nil
}

// TokenChange is one atomic change of the tokens. It holds fewer than [kvstore.MaxOps]-1 rows.
type TokenChange struct {
	Put    []TokenRow
	Delete []string
	// Supplied, if set, records the hash of a root token that came from a file, so that a broker
	// which restarts with that file does not undo a later replacement or revocation.
	Supplied string
}

// Change applies a change if the set still has the given version, and returns the new
// version. It fails with meta.ErrConflict if the set has changed. It makes one attempt.
func (x Tokens) Change(ctx context.Context, version string, change TokenChange) (string, error) {
	next := token()
	t := kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareValue, Key: keyTokenVersion, Value: []byte(version)}},
		Then: []kvstore.Op{{Key: keyTokenVersion, Value: []byte(next)}},
	}
	if version == "" {
		t.If = kvstore.Unchanged(keyTokenVersion, 0, nil)
	}
	for _, row := range change.Put {
		t.Then = append(t.Then, kvstore.Op{Key: tokenKey(row.ID), Value: encodeToken(row)})
	}
	for _, id := range change.Delete {
		t.Then = append(t.Then, kvstore.Op{Key: tokenKey(id), Delete: true})
	}
	if change.Supplied != "" {
		t.Then = append(t.Then, kvstore.Op{Key: dirSupplied + change.Supplied, Value: encodeNumber(uint64(Level))})
	}
	r, err := x.commit(ctx, t)
	if err == nil && !r.Applied {
		err = meta.Errorf(meta.ErrConflict, "the tokens were changed at the same time: try again")
	}
	return next, err
}

// PublishBrokerKey writes a broker's key on a new lease. The row disappears unless the returned
// function is called more often than ttl.
func (x Tokens) PublishBrokerKey(ctx context.Context, key BrokerKey, ttl time.Duration) (renew func(context.Context) error, err error) {
	lease, err := x.c.kv.Lease(ctx, ttl)
	if err != nil {
		return nil, err
	}
	_, err = change(ctx, x.c, "publish the key of broker "+string(key.Broker), func() (struct{}, error) {
		r, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{
			{Key: dirBrokerKeys + key.ID, Value: encode(brokerKeyWire{Level, key}), Lease: lease},
			{Key: keyTokenVersion, Value: []byte(token())},
		}})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return struct{}{}, err
	})
	if err != nil {
		_ = x.c.kv.Revoke(ctx, lease) // Otherwise the lease expires by itself.
		return nil, err
	}
	return func(ctx context.Context) error { return x.c.kv.KeepAlive(ctx, lease) }, nil
}
