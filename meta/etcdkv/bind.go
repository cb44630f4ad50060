package etcdkv

import (
	"context"
	"errors"
	"net"
	"net/url"
	"syscall"

	"github.com/varve-io/varve/meta"
)

// bindable returns the URL with its host replaced by the IP address to listen on, because etcd
// does not listen on host names. It checks that the address is free. flag is the setting that
// an error tells the operator to change.
func bindable(ctx context.Context, text, flag string) (url.URL, error) {
	u, err := url.Parse(text)
	if err != nil {
		return url.URL{}, meta.Invalidf("%s: %w", flag, err)
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", u.Host)
	if err != nil {
		var dns *net.DNSError
		advice := "set " + flag + " to an address on which this user may listen"
		switch {
		case errors.As(err, &dns):
			advice = "make the host name resolvable, or set " + flag + " to an IP address of this machine"
		case errors.Is(err, syscall.EADDRINUSE):
			advice = "stop the process that uses the port, or give " + flag + " another port"
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			advice = "set " + flag + " to an address of this machine"
		}
		return url.URL{}, meta.Errorf(meta.ErrUnavailable, "cannot listen on %s: %w; %s", text, err, advice)
	}
	if net.ParseIP(u.Hostname()) == nil {
		u.Host = l.Addr().String()
	}
	return *u, l.Close()
}
