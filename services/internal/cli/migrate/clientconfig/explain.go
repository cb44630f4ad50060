package clientconfig

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Explain adds advice to the error of a client that was made with c.Options. The result wraps err.
// An error that has nothing to do with TLS or SASL is returned as it is.
func (c Config) Explain(err error) error {
	advice := c.advice(err)
	if advice == "" {
		return err
	}
	return fmt.Errorf("%w\n%s", err, advice)
}

func (c Config) advice(err error) string {
	if failure, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return adviceOnBrokerCertificate(failure)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return c.adviceOnPlaintextPort()
	}
	switch {
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return "The broker refused the user name or the password. Check them, and that the user has a password for this " + keyMechanism + "."
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return "The broker does not offer this mechanism. Set " + keyMechanism + " to one that the listener has in sasl.enabled.mechanisms."
	case errors.Is(err, kerr.IllegalSaslState):
		return "This port expects no login. Use the port for SASL, or set " + keyProtocol + "=" + protocolName(c.transport != nil, false) + "."
	case isAlert(err):
		return c.adviceOnAlert()
	case isClosed(err):
		return c.adviceOnClosedConnection()
	}
	return ""
}

func adviceOnBrokerCertificate(failure *tls.CertificateVerificationError) string {
	if _, ok := errors.AsType[x509.HostnameError](failure.Err); ok {
		return "The broker's certificate is for another host name. Connect by a name that it has, or set " + keyNameCheck + "= (with no value) to check only its issuer."
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](failure.Err); ok {
		issuer := failure.UnverifiedCertificates[len(failure.UnverifiedCertificates)-1].Issuer
		return fmt.Sprintf("The broker's certificate is from a CA that is not trusted. Give the certificate of %q with %s or %s.", issuer, keyTrustStore, keyCAFile)
	}
	return "The broker's certificate is not valid. If it has expired, renew it, and check the clock of this machine."
}

func (c Config) adviceOnPlaintextPort() string {
	return "This port does not seem to use TLS. Use the port for TLS, or set " + keyProtocol + "=" + protocolName(false, c.login != nil) + "."
}

func (c Config) adviceOnAlert() string {
	if advice := c.adviceOnClientCertificate(); advice != "" {
		return advice
	}
	return "The broker refused the TLS handshake. It must offer TLS 1.2 or later, with a cipher suite that uses ECDHE."
}

// adviceOnClientCertificate returns "" if no broker has asked for a certificate.
func (c Config) adviceOnClientCertificate() string {
	switch t := c.transport; {
	case t == nil:
		return ""
	case t.seen.certificateSent.Load():
		return "The broker may have refused the client certificate. Check that it has not expired, and that the broker trusts its CA."
	case !t.seen.certificateMissing.Load():
		return ""
	case len(t.config.Certificates) > 0:
		return "The broker asks for a client certificate from another CA. Use one from a CA in the broker's trust store, together with its intermediate certificates."
	}
	return "The broker asks for a client certificate. Give one with " + keyKeyStore + ", or with " + keyCertificateFile + " and " + keyKeyFile + "."
}

func (c Config) adviceOnClosedConnection() string {
	const login = "If the broker requires a login, set " + keyProtocol + "=%s, with " + keyMechanism + " and a user."
	if c.transport == nil {
		advice := "If this port uses TLS, set " + keyProtocol + "=" + protocolName(true, c.login != nil) + " in the client configuration."
		if c.login != nil {
			return advice
		}
		return advice + " " + fmt.Sprintf(login, "SASL_PLAINTEXT or SASL_SSL")
	}
	if !c.transport.seen.brokerSpokeTLS.Load() {
		return c.adviceOnPlaintextPort()
	}
	advice := c.adviceOnClientCertificate()
	if c.login != nil {
		return advice
	}
	if advice != "" {
		advice += " "
	}
	return advice + fmt.Sprintf(login, "SASL_SSL")
}

func protocolName(useTLS, useSASL bool) string {
	name := "PLAINTEXT"
	if useTLS {
		name = "SSL"
	}
	if useSASL {
		return "SASL_" + name
	}
	return name
}

// isAlert reports whether the broker ended the connection with a TLS alert.
func isAlert(err error) bool {
	operation, ok := errors.AsType[*net.OpError](err)
	return ok && operation.Op == "remote error"
}

// isClosed reports whether the broker closed the connection without a reason.
func isClosed(err error) bool {
	for _, closed := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, closed) {
			return true
		}
	}
	return false
}
