package push

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// connectWait is the time for one address of a host that has more, and for the resolver when a URL is set.
const connectWait = 3 * time.Second

// deadlineKey has the deadline of a call. The transport passes only the values of its context to a dial.
type deadlineKey struct{}

// newTransport returns a transport that uses no proxy, since that would choose the address.
func (s *Service) newTransport() *http.Transport {
	return &http.Transport{
		DialContext:    func(ctx context.Context, _, address string) (net.Conn, error) { return s.dial(ctx, address, false) },
		DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) { return s.dial(ctx, address, true) },
		MaxIdleConns:   s.opts.Places / 4, MaxIdleConnsPerHost: s.opts.Places / 4, IdleConnTimeout: 30 * time.Second,
		DisableCompression: true, MaxResponseHeaderBytes: 32 << 10,
	}
}

// CheckURL returns why this broker would not call a URL. A name that cannot be resolved now is accepted.
func (s *Service) CheckURL(ctx context.Context, text string) error {
	u, port, err := s.opts.Allow.checkURL(text)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectWait)
	defer cancel()
	if _, err := s.resolve(ctx, u.Hostname(), port); errors.Is(err, errNotAllowed) {
		return err
	}
	return nil
}

// resolve returns the addresses of a host that may be dialled, at least one.
func (s *Service) resolve(ctx context.Context, host string, port uint16) ([]netip.Addr, error) {
	addr, err := netip.ParseAddr(host)
	found, allow := []netip.Addr{addr}, &s.opts.Allow
	if err != nil {
		if found, err = s.opts.Lookup(ctx, "ip", host); err != nil {
			return nil, err
		}
	}
	found = slices.DeleteFunc(found, func(a netip.Addr) bool { return !allow.admitsAddress(a, port, allow.admitsHost(host, port)) })
	if len(found) == 0 {
		return nil, meta.Errorf(meta.ErrInvalid, "%w the addresses of %s, which are not public: an operator must add their range on every broker", errNotAllowed, host)
	}
	return found, nil
}

func (s *Service) dial(ctx context.Context, address string, secure bool) (conn net.Conn, err error) {
	deadline, _ := ctx.Value(deadlineKey{}).(time.Time)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := s.resolve(ctx, host, parsePort(port))
	for i, addr := range found {
		wait := time.Until(deadline)
		if i < len(found)-1 {
			wait = min(wait/2, connectWait)
		}
		one, cancel := context.WithTimeout(ctx, wait)
		conn, err = s.opts.Dial(one, "tcp", net.JoinHostPort(addr.Unmap().String(), port))
		if cancel(); err == nil {
			break
		}
	}
	if err != nil || !secure {
		return conn, err
	}
	client := tls.Client(conn, &tls.Config{ServerName: host, RootCAs: s.roots})
	if err := client.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return client, nil
}
