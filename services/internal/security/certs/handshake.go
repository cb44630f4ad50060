package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/varve-io/varve/sdk/link"
)

// The ALPN names of the protocols that run inside TLS.
const (
	HTTP1 = "http/1.1"
	HTTP2 = "h2"
)

// brokerProtocol is offered by a broker in addition to the protocol that it will speak. It is
// never selected.
const brokerProtocol = "varve-broker"

// ServerConfig returns the configuration of a port that serves both clients and brokers.
func (s *Source) ServerConfig() *tls.Config {
	protocols := []string{HTTP2, HTTP1}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &s.clientFacing().pair, nil },
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if s.Mutual() && slices.Contains(hello.SupportedProtos, brokerProtocol) {
				return s.acceptBroker(hello.Conn, protocols), nil
			}
			return nil, nil
		},
	}
}

// BrokersOnlyConfig returns the configuration of a port that completes a handshake only with brokers.
func (s *Source) BrokersOnlyConfig(protocol string) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		return s.acceptBroker(hello.Conn, []string{protocol}), nil
	}}
}

func (s *Source) acceptBroker(conn net.Conn, protocols []string) *tls.Config {
	config := s.mutualConfig(conn, "", x509.ExtKeyUsageClientAuth)
	config.NextProtos, config.ClientAuth = protocols, tls.RequireAnyClientCert
	return config
}

// mutualConfig returns the settings for one handshake with a broker, or with any if the name is empty.
func (s *Source) mutualConfig(conn net.Conn, broker string, theirUsage x509.ExtKeyUsage) *tls.Config {
	c := s.broker.current.Load()
	watched := &trustedConn{conn: conn, usage: theirUsage, checked: c}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{c.pair},
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, // VerifyConnection checks the chain, and the broker's name in place of the host.
		VerifyConnection: func(state tls.ConnectionState) error {
			watched.chain, watched.at = state.PeerCertificates, time.Now()
			_, err := verify(watched.chain, c.pool, broker, theirUsage, watched.at)
			if err == nil {
				err = s.refuseClient(watched.chain, theirUsage, watched.at)
			}
			if err == nil {
				s.watch(watched)
			}
			return err
		},
	}
}

// DialFunc opens a plaintext connection.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Dial connects to a broker with mutual TLS. An empty name accepts any broker. A permissive source
// connects again in plaintext if the other end does not speak TLS, but not if its certificate is wrong.
func (s *Source) Dial(ctx context.Context, dial DialFunc, broker, address, protocol string) (net.Conn, error) {
	raw, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	config := s.mutualConfig(raw, broker, x509.ExtKeyUsageServerAuth)
	config.NextProtos = []string{protocol, brokerProtocol}
	config.ServerName, _, _ = net.SplitHostPort(address) // A proxy may route by it.
	conn := tls.Client(link.Socket(raw), config)
	if err = conn.HandshakeContext(ctx); err == nil {
		return conn, nil
	}
	_ = raw.Close() // The handshake's error is the one to report.
	_, plaintext := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case s.opts.Permissive && (plaintext || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return dial(ctx, "tcp", address)
	case plaintext:
		return nil, fmt.Errorf("%s does not speak TLS: start that broker with --certs-dir, or this one with --permissive", address)
	}
	return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
}

// Caller is the other end of an accepted connection whose handshake is complete.
type Caller struct {
	TLS  bool
	leaf *x509.Certificate // verified; nil unless the caller is a broker
}

// CallerOf returns the caller of a connection that was accepted with a configuration of a [Source]. It is not for
// a port that uses [Source.AskClients], where a certificate proves nothing until it is verified.
func CallerOf(conn net.Conn) Caller {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return Caller{}
	}
	if state := secure.ConnectionState(); state.HandshakeComplete && len(state.PeerCertificates) > 0 {
		return Caller{TLS: true, leaf: state.PeerCertificates[0]}
	}
	return Caller{TLS: true}
}

// IsBroker reports whether the caller has proved that it is a broker.
func (c Caller) IsBroker() bool { return c.leaf != nil }

// Admit returns an error unless a caller may act as the named broker, or as some broker if the
// name is empty.
func (s *Source) Admit(c Caller, broker string) error {
	switch {
	case c.IsBroker():
		return checkName(c.leaf, broker)
	case !c.TLS && s.opts.Permissive:
		return nil
	}
	return errors.New("only brokers may make this call, and they must present their certificate")
}

// OwnServerConfig returns a client's configuration for a tool that has the server's files and
// reaches it by an address that its certificate need not cover. It accepts the certificate that
// clients are shown, and that of any broker.
func (s *Source) OwnServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // VerifyConnection replaces the check of the host.
		VerifyConnection: func(state tls.ConnectionState) error {
			if state.PeerCertificates[0].Equal(s.ClientFacing()) {
				return nil
			}
			if !s.Mutual() {
				return errors.New("the server does not present the certificate of --tls-cert")
			}
			_, err := verify(state.PeerCertificates, s.broker.current.Load().pool, "", x509.ExtKeyUsageServerAuth, time.Now())
			return err
		},
	}
}
