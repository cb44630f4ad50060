package kafka

import (
	"crypto/tls"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// logInByCertificate admits a client that has presented a certificate, when the first request that needs a
// caller begins to arrive. That request may be too large for a client that has not logged in. A client that has
// begun SASL is judged by its token alone, as in Kafka. The frame's size is still in the buffer.
func (c *conn) logInByCertificate(frameSize int64) error {
	const sizeBytes, keyBytes = 4, 2
	authority := c.server.api.Authority()
	if c.session != nil || c.login.mechanism != "" || !authority.AcceptsCertificates() || frameSize < keyBytes {
		return nil
	}
	secure, ok := c.socket.(*tls.Conn)
	if !ok {
		return nil
	}
	chain := secure.ConnectionState().PeerCertificates // The read of the size has completed the handshake.
	if len(chain) == 0 {
		return nil
	}
	start, err := c.in.Peek(sizeBytes + keyBytes)
	if err != nil {
		return err
	}
	if needsNoCaller(kmsg.Key(binary.BigEndian.Uint16(start[sizeBytes:]))) {
		// A client without SASL may ask for the versions and then stay silent until it needs the connection.
		if !c.login.certificateSeen && authority.WouldAdmitCertificate(chain) {
			c.loginTimer.Stop()
			c.admitted.Store(true)
		}
		c.login.certificateSeen = true
		return nil
	}
	session, p, release, err := authority.AdmitCertificate(c.ctx, chain, c.origin())
	if err == nil {
		err = c.beginSession(session, p, namespaceChoice{}, release)
	}
	if err != nil {
		return closef(reasonUnauthenticated, "%v", err)
	}
	return nil
}
