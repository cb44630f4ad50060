package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/security/access"
)

// tokenService serves TokenService.
type tokenService struct{ *Server }

func (s *tokenService) CreateToken(ctx context.Context, r *varvev1.CreateTokenRequest) (*varvev1.CreateTokenResponse, error) {
	lifetime, err := durationIn("ttl", r.GetTtl())
	if err != nil {
		return nil, err
	}
	token, secret, err := s.api.Tokens.Create(ctx, callerOf(ctx), access.CreateRequest{Name: r.GetName(), Scopes: r.GetScopes(), Lifetime: lifetime})
	return &varvev1.CreateTokenResponse{Token: tokenOut(token), Secret: secret}, err
}

func (s *tokenService) ListTokens(ctx context.Context, r *varvev1.ListTokensRequest) (*varvev1.ListTokensResponse, error) {
	list, next, err := s.api.Tokens.List(ctx, callerOf(ctx), r.GetPageToken(), r.GetPageSize())
	return &varvev1.ListTokensResponse{Tokens: each(list, tokenOut), NextPageToken: next}, err
}

func (s *tokenService) GetToken(ctx context.Context, r *varvev1.GetTokenRequest) (*varvev1.GetTokenResponse, error) {
	token, err := s.api.Tokens.Get(ctx, callerOf(ctx), r.GetId())
	return &varvev1.GetTokenResponse{Token: tokenOut(token)}, err
}

func (s *tokenService) RevokeToken(ctx context.Context, r *varvev1.RevokeTokenRequest) (*varvev1.RevokeTokenResponse, error) {
	revoked, err := s.api.Tokens.Revoke(ctx, callerOf(ctx), r.GetId())
	out := &varvev1.RevokeTokenResponse{Id: revoked.ID, Revoked: uint32(revoked.Count), RemainingIncomplete: revoked.Incomplete}
	for _, w := range revoked.Remaining {
		out.Remaining = append(out.Remaining, &varvev1.RemainingWork{Stream: w.Stream.String(), Queue: w.Queue, Creator: w.Creator})
	}
	if err != nil && len(out.Remaining) > 0 {
		return nil, &errorWithResult{err, out}
	}
	return out, err
}

func (s *tokenService) EnableToken(ctx context.Context, r *varvev1.EnableTokenRequest) (*varvev1.EnableTokenResponse, error) {
	enabled, err := s.api.Tokens.Enable(ctx, callerOf(ctx), r.GetId(), r.GetRecursive())
	return &varvev1.EnableTokenResponse{Enabled: uint32(enabled)}, err
}

func (s *tokenService) CreateJwt(ctx context.Context, r *varvev1.CreateJwtRequest) (*varvev1.CreateJwtResponse, error) {
	lifetime, err := durationIn("ttl", r.GetTtl())
	if err != nil {
		return nil, err
	}
	jwt, err := s.api.Tokens.IssueJWT(ctx, callerOf(ctx), r.GetScopes(), lifetime)
	return &varvev1.CreateJwtResponse{Jwt: jwt.Text, Scopes: jwt.Scopes, ExpireTime: timeOut(jwt.Expires)}, err
}

func (s *tokenService) ResetRootToken(ctx context.Context, _ *varvev1.ResetRootTokenRequest) (*varvev1.ResetRootTokenResponse, error) {
	secret, err := s.api.Tokens.ResetRoot(ctx, callerOf(ctx))
	return &varvev1.ResetRootTokenResponse{Secret: secret}, err
}

func tokenOut(t access.Token) *varvev1.Token {
	out := &varvev1.Token{Id: t.ID, Scopes: t.Scopes, Disabled: t.Disabled, Expired: t.Expired}
	if t.Created != 0 {
		out.CreateTime = timeOut(t.Created)
	}
	if t.Expires != 0 {
		out.ExpireTime = timeOut(t.Expires)
	}
	return out
}
