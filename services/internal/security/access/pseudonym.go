package access

import (
	"crypto"
	"encoding/hex"
)

// Pseudonym returns a text that stands for a name before a caller who may not see it. Nobody can test a guess
// against it. All brokers return the same text, until the root token's secret changes.
func (a *Authority) Pseudonym(name string) string {
	key := a.peerSecret
	if s := a.state.Load(); s != nil && s.tokens[rootID] != nil {
		key = s.tokens[rootID].row.Hash
	}
	return "hidden-" + hex.EncodeToString(macOf(crypto.SHA256, []byte(key), "pseudonym "+name)[:8])
}
