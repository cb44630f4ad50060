package sdk

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// Token describes an access token. It never holds the secret.
	Token = varvev1.Token
	// IssuedToken is a new token with its secret, which cannot be retrieved again.
	IssuedToken = varvev1.CreateTokenResponse
	// RevokedTokens names a revoked token and counts it with its descendants.
	RevokedTokens = varvev1.RevokeTokenResponse
	// IssuedJWT is a new JWT, for [Options.Token] or for a browser.
	IssuedJWT = varvev1.CreateJwtResponse
)

func optionalDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// CreateToken issues a token under the client's own. Each scope has the form VERBS:TARGET, such as
// "read,append:logs/app", and must lie within the client's scopes. An empty name lets the server
// choose one. With a ttl of 0 the token expires with the client's.
func (c *Client) CreateToken(ctx context.Context, name string, scopes []string, ttl time.Duration) (*IssuedToken, error) {
	return call(ctx, c, "create a token", certain, &varvev1.CreateTokenRequest{Name: name, Scopes: scopes, Ttl: optionalDuration(ttl)},
		func(e *endpoint, ctx context.Context, r *varvev1.CreateTokenRequest) (*IssuedToken, error) {
			return e.tokens.CreateToken(ctx, r)
		})
}

// Tokens lists the client's token and those issued under it, ordered by id.
func (c *Client) Tokens(ctx context.Context) iter.Seq2[*Token, error] {
	return pages(func(page string) ([]*Token, string, error) {
		r, err := call(ctx, c, "list tokens", readOnly, &varvev1.ListTokensRequest{PageSize: listPage, PageToken: page},
			func(e *endpoint, ctx context.Context, r *varvev1.ListTokensRequest) (*varvev1.ListTokensResponse, error) {
				return e.tokens.ListTokens(ctx, r)
			})
		return r.GetTokens(), r.GetNextPageToken(), err
	})
}

// Token describes a token. The id may leave out that of the client's token, and an empty id means
// the client's token itself.
func (c *Client) Token(ctx context.Context, id string) (*Token, error) {
	r, err := call(ctx, c, "describe a token", readOnly, &varvev1.GetTokenRequest{Id: id},
		func(e *endpoint, ctx context.Context, r *varvev1.GetTokenRequest) (*varvev1.GetTokenResponse, error) {
			return e.tokens.GetToken(ctx, r)
		})
	return r.GetToken(), err
}

// RevokeToken revokes a token, all tokens issued under it, and their JWTs. Their sessions end
// within five seconds. The pushes and feeds that they have set up go on, and the result lists them.
func (c *Client) RevokeToken(ctx context.Context, id string) (*RevokedTokens, error) {
	return call(ctx, c, "revoke a token", certain, &varvev1.RevokeTokenRequest{Id: id},
		func(e *endpoint, ctx context.Context, r *varvev1.RevokeTokenRequest) (*RevokedTokens, error) {
			return e.tokens.RevokeToken(ctx, r)
		})
}

// EnableToken enables a token that a restore has disabled, with recursive also those issued under
// it. An empty id means the client's token. It returns the number of tokens that were disabled.
func (c *Client) EnableToken(ctx context.Context, id string, recursive bool) (int, error) {
	r, err := call(ctx, c, "enable a token", always, &varvev1.EnableTokenRequest{Id: id, Recursive: recursive},
		func(e *endpoint, ctx context.Context, r *varvev1.EnableTokenRequest) (*varvev1.EnableTokenResponse, error) {
			return e.tokens.EnableToken(ctx, r)
		})
	return int(r.GetEnabled()), err
}

// CreateJWT obtains a credential that takes no space in the catalog and ends with the client's
// token. It needs at least one scope. The ttl is at most an hour, and 0 means 15 minutes.
func (c *Client) CreateJWT(ctx context.Context, scopes []string, ttl time.Duration) (*IssuedJWT, error) {
	return call(ctx, c, "create a JWT", always, &varvev1.CreateJwtRequest{Scopes: scopes, Ttl: optionalDuration(ttl)},
		func(e *endpoint, ctx context.Context, r *varvev1.CreateJwtRequest) (*IssuedJWT, error) {
			return e.tokens.CreateJwt(ctx, r)
		})
}

// ResetRootToken gives the root token a new secret and returns it. [Options.Token] must be the
// content of the file recovery-key in the data directory of a running broker.
func (c *Client) ResetRootToken(ctx context.Context) (string, error) {
	r, err := call(ctx, c, "issue a new root token", certain, &varvev1.ResetRootTokenRequest{},
		func(e *endpoint, ctx context.Context, r *varvev1.ResetRootTokenRequest) (*varvev1.ResetRootTokenResponse, error) {
			return e.tokens.ResetRootToken(ctx, r)
		})
	return r.GetSecret(), err
}
