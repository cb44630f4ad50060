package certs

import (
	"crypto/x509"
	"net"
	"runtime"
	"time"
	"weak"
)

// retireGrace is how long a connection stays open after its CA is no longer trusted. Requests in
// progress finish in that time, and later ones use new connections.
const retireGrace = 10 * time.Second

// trustedConn is a connection whose other end has presented a broker's certificate.
type trustedConn struct {
	conn  net.Conn
	chain []*x509.Certificate
	usage x509.ExtKeyUsage
	at    time.Time // The chain is always checked as of the handshake, so its expiry closes nothing.

	// Only Source.Run uses these fields after the handshake.
	checked *credentials
	closeAt time.Time // It is zero while the chain is trusted.
}

// watch notes a connection for as long as its TLS configuration refers to c. A weak pointer is
// used because links need the socket itself, not a wrapper that could report Close.
func (s *Source) watch(c *trustedConn) {
	key := weak.Make(c)
	s.conns.Store(key, nil)
	runtime.AddCleanup(c, func(key weak.Pointer[trustedConn]) { s.conns.Delete(key) }, key)
}

// closeUntrusted closes the connections whose certificates are from a CA that has been retired.
func (s *Source) closeUntrusted(now time.Time) {
	if s.broker == nil {
		return
	}
	current, closed := s.broker.current.Load(), 0
	for key := range s.conns.Range {
		c := key.(weak.Pointer[trustedConn]).Value()
		if c == nil {
			continue
		}
		if c.checked != current {
			c.checked = current
			if _, err := verify(c.chain, current.pool, "", c.usage, c.at); err == nil {
				c.closeAt = time.Time{}
			} else if c.closeAt.IsZero() {
				c.closeAt = now.Add(retireGrace)
			}
		}
		if !c.closeAt.IsZero() && !now.Before(c.closeAt) {
			s.conns.Delete(key)
			if c.conn.Close() == nil { // It fails if the connection has ended by itself.
				closed++
			}
		}
	}
	if closed > 0 {
		s.opts.Logger.Info("closed connections between brokers that were made under a retired CA", "connections", closed)
	}
}

// Version returns a number that changes when the broker's certificate or the CAs change. Pooled
// connections of an earlier version must not be used for new requests, because they may be closed.
func (s *Source) Version() uint64 {
	if !s.Mutual() {
		return 0
	}
	return s.broker.loads.Load()
}
