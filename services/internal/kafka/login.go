package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
)

const mechanismPlain, mechanismOAuth = "PLAIN", "OAUTHBEARER"

// login is the state of a connection's authentication.
type login struct {
	mechanism string // Set between the handshake and the credential.
	bare      bool   // The credential comes without a request header, as after SaslHandshake 0.

	principal access.Principal
	namespace string
	release   func() // Nil before admission.
}

// mustLogIn reports whether the connection may only ask for versions and authenticate.
func (c *conn) mustLogIn() bool {
	return c.session == nil && (c.login.mechanism != "" || c.server.api.Authority().Required())
}

// authorize gives a request its caller and its context. Where tokens are not required, the first
// request that needs a caller makes the connection anonymous.
func (c *conn) authorize(x *exchange) error {
	if !c.mustLogIn() {
		c.loginTimer.Stop()
	}
	if key := x.route.key; key == kmsg.ApiVersions || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate {
		x.ctx = c.ctx
		return nil
	}
	if c.mustLogIn() {
		return closef(reasonUnauthenticated, "the client sent %s without logging in: use SASL PLAIN with a token as the password, or OAUTHBEARER", x.route.key.Name())
	}
	if c.session == nil {
		if err := c.logIn(access.Principal{}); err != nil {
			return closef(reasonUnauthenticated, "%v", err)
		}
	}
	x.call.principal, x.call.namespace = c.login.principal, c.login.namespace
	x.ctx = api.WithCall(access.Separately(c.session), &x.call.quota)
	return nil
}

// logIn admits a caller for as long as its credential is valid. The connection is closed then.
func (c *conn) logIn(p access.Principal) error {
	if p.ClaimsBroker() {
		return meta.Errorf(meta.ErrUnauthenticated, "a broker's credential is not valid for Kafka clients: use a token")
	}
	session, release, err := c.server.api.Admit(c.ctx, p, access.Origin{Protocol: "kafka", Address: c.socket.RemoteAddr().String()})
	if err != nil {
		return err
	}
	targets, _, err := c.server.api.Authority().Visible(session, p)
	if err != nil {
		release()
		return err
	}
	unwatch := context.AfterFunc(session, func() {
		if revoked := access.Revoked(session); revoked != nil {
			c.abort(closef(reasonUnauthenticated, "%v", revoked))
		}
	})
	c.session = session
	c.login = login{principal: p, namespace: chooseNamespace(targets, c.server.opts.Namespace), release: func() {
		unwatch()
		release()
	}}
	c.loginTimer.Stop()
	c.admitted.Store(true)
	return nil
}

func (c *conn) logOut() {
	if c.login.release != nil {
		c.login.release()
	}
}

// chooseNamespace returns the server's namespace, unless a token has scopes only in others. Then it
// returns the first of those by name.
func chooseNamespace(targets []access.Target, servers string) string {
	if len(targets) == 0 || slices.ContainsFunc(targets, func(t access.Target) bool { return t.Namespace == servers }) {
		return servers
	}
	return slices.MinFunc(targets, func(a, b access.Target) int { return strings.Compare(a.Namespace, b.Namespace) }).Namespace
}

func (s *Server) saslHandshake(_ context.Context, c *call, r *kmsg.SASLHandshakeRequest) kmsg.Response {
	response := kmsg.NewPtrSASLHandshakeResponse()
	response.SupportedMechanisms = []string{mechanismPlain, mechanismOAuth}
	var err error
	switch {
	case c.conn.session != nil || c.conn.login.mechanism != "":
		err = refuse(CodeIllegalSASLState, "a connection can log in only once, before its other requests")
	case !slices.Contains(response.SupportedMechanisms, r.Mechanism):
		err = refuse(CodeUnsupportedSASLMechanism, "SASL mechanism %q is not supported: use PLAIN or OAUTHBEARER", r.Mechanism)
	default:
		c.conn.login = login{mechanism: r.Mechanism, bare: r.Version == 0}
		return response
	}
	response.ErrorCode = c.code(err, nil)
	c.closeAfter(closef(reasonUnauthenticated, "%s", *message(err)))
	return response
}

func (s *Server) saslAuthenticate(_ context.Context, c *call, r *kmsg.SASLAuthenticateRequest) kmsg.Response {
	response := kmsg.NewPtrSASLAuthenticateResponse()
	token, err := tokenIn(c.conn.login.mechanism, string(r.SASLAuthBytes))
	if err == nil {
		err = c.conn.logIn(access.Bearer(token))
	}
	if err == nil {
		return response
	}
	c.closeAfter(closef(reasonUnauthenticated, "%s", *message(err)))
	if api.Classify(err).Retryable {
		return nil // Clients give up after an error code, but connect again after a closed connection.
	}
	response.ErrorCode, response.ErrorMessage = c.code(err, codes{api.ClassUnauthenticated: CodeSASLAuthenticationFailed}), message(err)
	return response
}

// tokenIn returns the token of a client's first SASL message. Its errors do not quote the message.
func tokenIn(mechanism, text string) (string, error) {
	switch mechanism {
	case mechanismPlain: // RFC 4616: the identity to act as, the user and the password.
		if parts := strings.SplitN(text, "\x00", 4); len(parts) == 3 {
			return parts[2], nil
		}
	case mechanismOAuth: // RFC 7628: a header, and pairs of keys and values.
		for pair := range strings.SplitSeq(text, "\x01") {
			if scheme, token, _ := strings.Cut(pair, " "); strings.EqualFold(scheme, "auth=Bearer") {
				return strings.TrimSpace(token), nil
			}
		}
	default:
		return "", refuse(CodeIllegalSASLState, "SaslAuthenticate must follow SaslHandshake")
	}
	return "", refuse(CodeSASLAuthenticationFailed, "the message is not valid for SASL %s", mechanism)
}
