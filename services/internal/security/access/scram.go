package access

import (
	"context"
	"crypto"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	_ "crypto/sha512" // It registers the hash.
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
)

// This file has the server's side of SCRAM (RFC 5802). The user is a token's id, and the password its secret.
//
// A broker never learns the secret, but needs a credential to forward requests with. It uses the
// client key, which it recovers from the proof and which every broker can check against the token's row.

const (
	scramPrefix = "varve_scr_"
	// scramIterations is the least that clients accept. A secret is random, so more would add nothing.
	scramIterations = 4096
)

// scramSalt depends only on the id, so it does not show whether the token exists.
func scramSalt(id string) []byte { return hashOf(crypto.SHA256, []byte("varve scram "+id))[:16] }

func hashOf(h crypto.Hash, data []byte) []byte {
	sum := h.New()
	sum.Write(data)
	return sum.Sum(nil)
}

func macOf(h crypto.Hash, key []byte, text string) []byte {
	mac := hmac.New(h.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// scramKeys returns the value of [catalog.TokenRow.SCRAM].
func scramKeys(id, secret string) (keys []byte) {
	for _, h := range []crypto.Hash{crypto.SHA256, crypto.SHA512} {
		salted, err := pbkdf2.Key(h.New, secret, scramSalt(id), scramIterations, h.Size())
		if err != nil {
			return nil
		}
		keys = append(keys, hashOf(h, macOf(h, salted, "Client Key"))...)
		keys = append(keys, macOf(h, salted, "Server Key")...)
	}
	return keys
}

// scramKeysOf returns zeros, which no client key matches, for a token that is missing or has no keys.
func (s *state) scramKeysOf(id string, h crypto.Hash) (stored, server []byte) {
	keys := make([]byte, 2*(crypto.SHA256.Size()+crypto.SHA512.Size()))
	if who := s.tokens[id]; who != nil {
		copy(keys, who.row.SCRAM)
	}
	if h == crypto.SHA512 {
		keys = keys[2*crypto.SHA256.Size():]
	}
	return keys[:h.Size()], keys[h.Size() : 2*h.Size()]
}

// findSCRAM returns the token of a credential from [SCRAM.Finish], or nil.
func (s *state) findSCRAM(credential string) *identity {
	rest, ok := strings.CutPrefix(credential, scramPrefix)
	if !ok {
		return nil
	}
	encoded, id, _ := strings.Cut(rest, "~")
	key, err := base64.RawURLEncoding.DecodeString(encoded)
	h := crypto.SHA256
	if len(key) == crypto.SHA512.Size() {
		h = crypto.SHA512
	}
	if stored, _ := s.scramKeysOf(id, h); err != nil || !hmac.Equal(stored, hashOf(h, key)) {
		return nil
	}
	return s.tokens[id]
}

// SCRAM is a login between its two steps.
type SCRAM struct {
	authority                  *Authority
	hash                       crypto.Hash
	id, header, nonce, earlier string
	clientNonce                string

	// Namespace is the part of the user name before a "/", or nil if it has none.
	Namespace *string
}

var errSCRAMMessage = meta.Errorf(meta.ErrUnauthenticated, "the message is not valid for SASL SCRAM")

// BeginSCRAM answers a client's first message. The hash is SHA-256 or SHA-512.
func (a *Authority) BeginSCRAM(h crypto.Hash, message string) (_ *SCRAM, answer string, _ error) {
	fields := strings.SplitN(message, ",", 5)
	if len(fields) < 4 || fields[0] != "n" && fields[0] != "y" {
		return nil, "", errSCRAMMessage
	}
	id, hasID := strings.CutPrefix(fields[2], "n=")
	nonce, hasNonce := strings.CutPrefix(fields[3], "r=")
	if !hasID || !hasNonce || fields[1] != "" && fields[1] != "a="+id {
		return nil, "", errSCRAMMessage
	}
	var namespace *string
	if before, after, found := strings.Cut(id, "/"); found {
		namespace = &before
		id = after
	}
	if id != rootID && !under(id, rootID) {
		id = rootID + "." + id
	}
	s := &SCRAM{authority: a, hash: h, id: id, header: fields[0] + "," + fields[1] + ",", nonce: nonce + rand.Text(), clientNonce: nonce}
	s.Namespace = namespace
	answer = fmt.Sprintf("r=%s,s=%s,i=%d", s.nonce, base64.StdEncoding.EncodeToString(scramSalt(id)), scramIterations)
	s.earlier = message[len(s.header):] + "," + answer + ","
	return s, answer, nil
}

// Finish reads the client's last message. Its proof is right only if [Authority.Admit] accepts the
// principal, and the answer must not be sent otherwise.
func (s *SCRAM) Finish(ctx context.Context, message string) (_ Principal, answer string, _ error) {
	signed, encoded, _ := strings.Cut(message, ",p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	nonce, bound := strings.CutPrefix(signed, "c="+base64.StdEncoding.EncodeToString([]byte(s.header))+",r=")
	// Before version 2.6.1, librdkafka repeats its own part of the nonce.
	if err != nil || len(proof) != s.hash.Size() || !bound || nonce != s.nonce && nonce != s.clientNonce+s.nonce {
		return Principal{}, "", errSCRAMMessage
	}
	for synced := false; ; synced = true {
		tokens := s.authority.state.Load()
		if tokens == nil {
			return Principal{}, "", errStarting
		}
		stored, server := tokens.scramKeysOf(s.id, s.hash)
		key := macOf(s.hash, stored, s.earlier+signed)
		subtle.XORBytes(key, key, proof)
		credential := scramPrefix + base64.RawURLEncoding.EncodeToString(key) + "~" + s.id
		if tokens.findSCRAM(credential) != nil {
			return Bearer(credential), "v=" + base64.StdEncoding.EncodeToString(macOf(s.hash, server, s.earlier+signed)), nil
		}
		if synced {
			return Bearer(scramPrefix), "", nil // Admit counts and audits the refusal.
		}
		if err := s.authority.syncForCaller(ctx); err != nil { // Another broker may have just issued the token.
			return Principal{}, "", err
		}
	}
}
