package sdk

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/varve-io/varve/sdk/link"
)

// brokerURL returns the base URL of an address that a broker advertises. A client that was given
// a server with TLS uses TLS for every broker, even one that also accepts plaintext.
func (d *directory) brokerURL(address string) (string, error) {
	base, err := baseURL(address)
	if host, plaintext := strings.CutPrefix(base, "http://"); plaintext && slices.ContainsFunc(d.seeds, secure) {
		base = "https://" + host
	}
	return base, err
}

// dialLink opens the connection of a link, which may use TLS.
func (o Options) dialLink(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := o.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return link.Socket(conn), nil
}
