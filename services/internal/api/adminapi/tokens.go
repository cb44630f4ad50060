package adminapi

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Tokens holds the operations that issue and revoke credentials. A caller sees only its own token
// and those issued under it.
type Tokens struct{ *state }

// authorizeVerb authorizes a verb that has no object, and refuses a server without tokens.
func (s Tokens) authorizeVerb(ctx context.Context, by api.Caller, verb access.Verb) error {
	if err := s.core.Authorize(ctx, by, access.Action{Verb: verb}); err != nil {
		return err
	}
	if s.core.Authority == nil {
		return meta.Invalidf("this broker does not use tokens: start it with --auth, or with --auth=optional while clients have none")
	}
	return nil
}

// Create issues a token under the caller's and returns it with its secret.
func (s Tokens) Create(ctx context.Context, by api.Caller, r access.CreateRequest) (_ access.Token, secret string, err error) {
	if err := s.authorizeVerb(ctx, by, access.Tokens); err != nil {
		return access.Token{}, "", err
	}
	defer s.core.Save(ctx, &err, nil)
	r.VerifiedTime, _ = s.broker.Clock().VerifiedTime() // It is 0 after an error.
	return s.core.Authority.Create(ctx, by.Principal, r)
}

// List returns one page of tokens and the page token of the next, which is empty at the end.
func (s Tokens) List(ctx context.Context, by api.Caller, pageToken string, pageSize uint32) ([]access.Token, string, error) {
	defer access.OnlyReads(ctx)
	if err := s.authorizeVerb(ctx, by, access.Tokens); err != nil {
		return nil, "", err
	}
	size, err := api.ListSize("page size", pageSize)
	if err != nil {
		return nil, "", err
	}
	return s.core.Authority.List(ctx, by.Principal, pageToken, size)
}

// Get describes a token. Any token may describe itself.
func (s Tokens) Get(ctx context.Context, by api.Caller, id string) (access.Token, error) {
	defer access.OnlyReads(ctx)
	if err := s.authorizeVerb(ctx, by, access.Self); err != nil {
		return access.Token{}, err
	}
	return s.core.Authority.Get(ctx, by.Principal, id)
}

// Revoke revokes a token and those issued under it. Any token may revoke itself. The result names the
// pushes and feeds that they have set up. A revocation applies at once, but it and its repetitions fail until the
// bucket has recorded it. The result comes with that error too, so that the caller can pause the work meanwhile.
func (s Tokens) Revoke(ctx context.Context, by api.Caller, id string) (_ Revocation, err error) {
	if err := s.authorizeVerb(ctx, by, access.Self); err != nil {
		return Revocation{}, err
	}
	revoked, err := s.core.Authority.Revoke(ctx, by.Principal, id)
	request := revokeRequest{caller: sha256.Sum256([]byte(by.Principal.Token())), id: id}
	if earlier, failedBefore := s.unrecorded.Get(request); failedBefore && errors.Is(err, meta.ErrNotFound) {
		revoked, err = earlier, nil
	}
	if errors.Is(err, meta.ErrNotFound) && !s.broker.Journal().Save(ctx) {
		return Revocation{}, api.Unrecorded("the token does not exist, and may have been revoked")
	}
	if err != nil {
		return Revocation{}, err
	}
	saved := s.broker.Journal().Save(ctx)
	out := s.withRemainingWork(ctx, revoked)
	if !saved {
		s.unrecorded.Put(request, revoked)
		return out, api.Unrecorded(out.describe())
	}
	s.unrecorded.Delete(request)
	return out, nil
}

// revokeRequest is the same for the repetitions of a request. It has a digest of the caller's secret.
type revokeRequest struct {
	caller [sha256.Size]byte
	id     string
}

// describe also names the remaining work, because a repetition at another broker no longer finds the token.
func (r Revocation) describe() string {
	var names []string
	for _, work := range r.Remaining {
		if work.Queue == "" {
			names = append(names, "feed "+work.Stream.String())
		} else {
			names = append(names, "push "+work.Queue+" of "+work.Stream.String())
		}
	}
	if len(names) == 0 {
		return "token " + r.ID + " is revoked"
	}
	return "token " + r.ID + " is revoked (these go on unless they are paused: " + strings.Join(names, ", ") + ")"
}

// Enable enables restored tokens and returns their number.
func (s Tokens) Enable(ctx context.Context, by api.Caller, id string, recursive bool) (_ int, err error) {
	if err := s.authorizeVerb(ctx, by, access.Tokens); err != nil {
		return 0, err
	}
	defer s.core.Save(ctx, &err, nil)
	return s.core.Authority.Enable(ctx, by.Principal, id, recursive)
}

// IssueJWT signs a JWT that depends on the caller's token.
func (s Tokens) IssueJWT(ctx context.Context, by api.Caller, scopes []string, lifetime *time.Duration) (access.JWT, error) {
	if err := s.authorizeVerb(ctx, by, access.Self); err != nil {
		return access.JWT{}, err
	}
	return s.core.Authority.IssueJWT(ctx, by.Principal, scopes, lifetime)
}

// ResetRoot gives the root token a new secret. The caller presents a broker's recovery key.
func (s Tokens) ResetRoot(ctx context.Context, by api.Caller) (_ string, err error) {
	if err := s.authorizeVerb(ctx, by, access.Recover); err != nil {
		return "", err
	}
	defer s.core.Save(ctx, &err, nil)
	return s.core.Authority.ResetRoot(ctx)
}
