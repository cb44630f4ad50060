package sdk

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
)

// checkToken refuses a token that cannot be sent in a header. The error does not quote it.
func checkToken(token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return invalidf("dial", "the token contains white space or a character that is not ASCII: check that it was copied correctly")
	}
	return nil
}

// token returns the token for the next request.
func (o *Options) token(ctx context.Context) (string, error) {
	if o.TokenSource == nil {
		return o.Token, nil
	}
	token, err := o.TokenSource(ctx)
	if err != nil {
		return "", &Error{Retryable: !errors.Is(err, ErrUnauthenticated), Applied: AppliedNo, Err: err}
	}
	return token, checkToken(token)
}

// addToken adds the client's token to a request for a broker. A client that was given an https
// address sends it in plain text only to an http address that it was also given.
func (e *endpoint) addToken(r *http.Request) (err error) {
	defer func() {
		if err != nil && r.Body != nil {
			_ = r.Body.Close() // Nothing was read from it.
		}
	}()
	token, err := e.client.options.token(r.Context())
	if err != nil || token == "" {
		return err
	}
	if seeds := e.client.directory.seeds; !secure(e.base) && slices.ContainsFunc(seeds, secure) && !slices.Contains(seeds, e.base) {
		return &Error{Retryable: true, Applied: AppliedNo, Err: errors.New(e.base + " does not use TLS, so the token is not sent there")}
	}
	r.Header.Set("Authorization", "Bearer "+token)
	return nil
}

// maxRedirects is the limit of net/http's default policy.
const maxRedirects = 10

// checkRedirect drops the token from a request that is redirected to another scheme, host or
// port. By default, net/http keeps it for another port, for a subdomain and for plain HTTP.
func checkRedirect(r *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return errors.New("the server redirected the request too many times")
	}
	if first := via[0].URL; r.URL.Scheme != first.Scheme || r.URL.Host != first.Host {
		r.Header.Del("Authorization")
	}
	return nil
}
