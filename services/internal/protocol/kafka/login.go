package kafka

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

const mechanismPlain, mechanismOAuth = "PLAIN", "OAUTHBEARER"

// scramHashes has the mechanisms that only a server with tokens offers, because it must prove that it knows them.
var scramHashes = map[string]crypto.Hash{"SCRAM-SHA-256": crypto.SHA256, "SCRAM-SHA-512": crypto.SHA512}

// maxSessionLifetime is the longest time after which a client is asked to log in again. It fits every client's timers.
const maxSessionLifetime = 24 * time.Hour

// login is the state of a connection's authentication.
type login struct {
	mechanism string        // Set between the handshake and the credential.
	bare      bool          // The credential comes without a request header, as after SaslHandshake 0.
	scram     *access.SCRAM // Set between its two messages.

	certificateSeen bool // The client's certificate has been looked at once before the login.

	principal access.Principal
	namespace string
	release   func() // Nil before admission.
}

// mustLogIn reports whether the connection may only ask for versions and authenticate.
func (c *conn) mustLogIn() bool {
	return c.login.mechanism != "" || c.session == nil && c.server.api.Authority().Required()
}

// needsNoCaller reports whether a request is served before the login.
func needsNoCaller(key kmsg.Key) bool {
	return key == kmsg.ApiVersions || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate
}

// authorize gives a request its caller and its context. Where tokens are not required, the first
// request that needs a caller makes the connection anonymous.
func (c *conn) authorize(x *exchange) error {
	if !c.mustLogIn() {
		c.loginTimer.Stop()
	}
	if needsNoCaller(x.route.key) {
		x.ctx = c.ctx
		return nil
	}
	if c.mustLogIn() {
		return closef(reasonUnauthenticated, "the client sent %s without logging in: use SASL PLAIN with a token as the password, or OAUTHBEARER, or a certificate if the broker has --kafka-client-ca", x.route.key.Name())
	}
	if c.session == nil {
		if err := c.logIn(access.Principal{}, namespaceChoice{}); err != nil {
			return closef(reasonUnauthenticated, "%v", err)
		}
	}
	x.call.caller = api.Caller{Principal: c.login.principal, Call: &x.call.quota}
	x.call.namespace = c.login.namespace
	x.ctx = access.Separately(c.session)
	return nil
}

// logIn admits a caller for as long as its credential is valid. The connection is closed then,
// unless it has logged in again.
func (c *conn) logIn(p access.Principal, choice namespaceChoice) error {
	if p.ClaimsBroker() {
		return meta.Errorf(meta.ErrUnauthenticated, "a broker's credential is not valid for Kafka clients: use a token")
	}
	session, release, err := c.server.api.Admit(c.ctx, p, c.origin())
	if err != nil {
		return err
	}
	return c.beginSession(session, p, choice, release)
}

func (c *conn) origin() access.Origin {
	return access.Origin{Protocol: "kafka", Address: c.socket.RemoteAddr().String()}
}

// beginSession makes an admitted caller that of the connection. It calls release when that ends.
func (c *conn) beginSession(session context.Context, p access.Principal, choice namespaceChoice, release func()) error {
	namespace, err := c.chooseNamespace(session, p, choice)
	if err == nil && c.session != nil && namespace != c.login.namespace {
		err = refuseNamespace("the new login selects another namespace: open a new connection")
	}
	if err != nil {
		release()
		return err
	}
	unwatch := context.AfterFunc(session, func() {
		if revoked := access.Revoked(session); revoked != nil {
			c.abort(closef(reasonUnauthenticated, "%v", revoked))
		}
	})
	c.logOut()
	c.session = session
	c.login = login{principal: p, namespace: namespace, release: func() {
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

func (s *Server) saslHandshake(_ context.Context, c *call, r *kmsg.SASLHandshakeRequest) kmsg.Response {
	response := kmsg.NewPtrSASLHandshakeResponse()
	response.SupportedMechanisms = []string{mechanismPlain, mechanismOAuth}
	if s.api.Authority() != nil {
		response.SupportedMechanisms = append(response.SupportedMechanisms, slices.Sorted(maps.Keys(scramHashes))...)
	}
	var err error
	switch {
	case c.conn.login.mechanism != "":
		err = refuse(CodeIllegalSASLState, "SaslAuthenticate must follow SaslHandshake")
	case !slices.Contains(response.SupportedMechanisms, r.Mechanism):
		err = refuse(CodeUnsupportedSASLMechanism, "SASL mechanism %q is not supported: use one of %s", r.Mechanism, response.SupportedMechanisms)
	default:
		c.conn.login.mechanism, c.conn.login.bare = r.Mechanism, r.Version == 0
		return response
	}
	response.ErrorCode = c.code(err, nil)
	c.closeAfter(closef(reasonUnauthenticated, "%s", *message(err)))
	return response
}

func (s *Server) saslAuthenticate(ctx context.Context, c *call, r *kmsg.SASLAuthenticateRequest) kmsg.Response {
	response := kmsg.NewPtrSASLAuthenticateResponse()
	answer, err := c.conn.authenticate(ctx, string(r.SASLAuthBytes))
	if err == nil {
		response.SASLAuthBytes = []byte(answer)
		if !c.conn.mustLogIn() {
			if left, expires := access.Remaining(c.conn.session); expires {
				response.SessionLifetimeMillis = max(1, min(left, maxSessionLifetime).Milliseconds())
			}
		}
		return response
	}
	c.closeAfter(closef(reasonUnauthenticated, "%s", *message(err)))
	if api.Classify(err).Retryable {
		return nil // Clients give up after an error code, but connect again after a closed connection.
	}
	response.ErrorCode, response.ErrorMessage = c.code(err, codes{api.ClassUnauthenticated: CodeSASLAuthenticationFailed}), message(err)
	return response
}

// authenticate answers one SASL message, and logs the client in after the last.
func (c *conn) authenticate(ctx context.Context, text string) (answer string, err error) {
	hash, isSCRAM := scramHashes[c.login.mechanism]
	if !isSCRAM {
		token, choice, err := loginIn(c.login.mechanism, text)
		if err != nil {
			return "", err
		}
		return "", c.logIn(access.Bearer(token), choice)
	}
	if c.login.scram == nil {
		c.login.scram, answer, err = c.server.api.Authority().BeginSCRAM(hash, text)
		return answer, err
	}
	p, answer, err := c.login.scram.Finish(ctx, text)
	if err != nil {
		return "", err
	}
	var choice namespaceChoice
	if name := c.login.scram.Namespace; name != nil {
		choice = namespaceChoice{name: *name, explicit: true}
	}
	err = c.logIn(p, choice)
	if _, ok := errors.AsType[namespaceError](err); ok {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("%w (SCRAM needs the token's id as the user, and a token that was issued at format level 3 or above)", err)
	}
	return answer, nil
}

// loginIn returns the token and the namespace of a client's first SASL message. Its errors do not quote the message.
func loginIn(mechanism, text string) (token string, choice namespaceChoice, _ error) {
	switch mechanism {
	case mechanismPlain: // RFC 4616: the identity to act as, the user and the password.
		if parts := strings.SplitN(text, "\x00", 4); len(parts) == 3 {
			return parts[2], choiceOfUser(parts[1]), nil
		}
	case mechanismOAuth: // RFC 7628: a header, and pairs of keys and values.
		header, pairs, _ := strings.Cut(text, "\x01")
		if _, user, found := strings.Cut(header, ",a="); found {
			choice = choiceOfUser(strings.TrimSuffix(user, ","))
		}
		hasToken := false
		for pair := range strings.SplitSeq(pairs, "\x01") {
			if name, found := strings.CutPrefix(pair, "namespace="); found {
				choice = namespaceChoice{name: name, explicit: true}
			}
			if scheme, rest, _ := strings.Cut(pair, " "); strings.EqualFold(scheme, "auth=Bearer") {
				token = strings.TrimSpace(rest)
				hasToken = true
			}
		}
		if hasToken {
			return token, choice, nil
		}
	default:
		return "", choice, refuse(CodeIllegalSASLState, "SaslAuthenticate must follow SaslHandshake")
	}
	return "", choice, refuse(CodeSASLAuthenticationFailed, "the message is not valid for SASL %s", mechanism)
}
