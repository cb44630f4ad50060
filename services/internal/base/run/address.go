package run

import (
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
)

// Clustered reports whether other brokers may share the catalog.
func (c *Config) Clustered() bool { return len(c.Catalog.Members)+len(c.Catalog.Endpoints) > 0 }

// Advertised returns the address that clients and other brokers are told, for a server that
// listens on bound. A broker of a cluster that listens on all addresses tells the host by which
// the catalog's members know it. The error is a [UsageError].
func (c *Config) Advertised(bound string) (string, error) {
	if c.Advertise != "" {
		return c.Advertise, nil
	}
	host, port, err := net.SplitHostPort(bound)
	if err != nil || !wildcard(host) || !c.Clustered() {
		return bound, err
	}
	if own, err := url.Parse(c.Catalog.Members[c.Broker]); err == nil && !wildcard(own.Hostname()) {
		return net.JoinHostPort(own.Hostname(), port), nil
	}
	for _, other := range slices.Concat(c.Catalog.Endpoints, slices.Sorted(maps.Values(c.Catalog.Members))) {
		if u, err := url.Parse(other); err == nil && u.Host != "" {
			other = u.Host
		}
		// Connecting a UDP socket sends nothing. It selects the local address of the route.
		if conn, err := net.Dial("udp", other); err == nil {
			local, _, err := net.SplitHostPort(conn.LocalAddr().String())
			_ = conn.Close()
			return net.JoinHostPort(local, port), err
		}
	}
	return "", &UsageError{fmt.Errorf("--listen %s is not an address that other brokers can dial, and there is no route to the catalog to derive one from: set --advertise HOST:%s", c.Listen, port)}
}

// UnreachableByPeers reports whether an advertised address is a loopback address although the
// catalog has members at the IP addresses of other machines.
func (c *Config) UnreachableByPeers(advertised string) bool {
	host, _, _ := net.SplitHostPort(advertised)
	return loopback(host) && slices.ContainsFunc(slices.AppendSeq(slices.Clone(c.Catalog.Endpoints), maps.Values(c.Catalog.Members)), func(member string) bool {
		u, err := url.Parse(member)
		return err == nil && net.ParseIP(u.Hostname()).IsGlobalUnicast()
	})
}

// wildcard reports whether a host stands for all addresses of a machine.
func wildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// checkAdvertise refuses an address that no one can dial.
func checkAdvertise(address string) error {
	if address == "" || strings.Contains(address, "://") {
		return nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host = address // the port is 80
	}
	if wildcard(host) || port == "0" {
		return fmt.Errorf("--advertise %s cannot be dialled from another machine: give this machine's address or host name, and the port", address)
	}
	return nil
}

// catalogURL checks a URL of the catalog, and returns it without a trailing slash.
func catalogURL(flag, text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("--%s: %q is not an http:// or https:// URL: write http://HOST:PORT", flag, text)
	case u.Hostname() == "" || u.Port() == "" || u.Path != "" || u.RawQuery != "":
		return nil, fmt.Errorf("--%s: %q must have a host, a port and no path: write http://HOST:PORT", flag, text)
	}
	return u, nil
}

// checkMembers checks the URLs of --catalog-peers and removes their trailing slashes.
func (c *Catalog) checkMembers() error {
	names, unreachable, remote := map[string]string{}, "", false
	for _, name := range slices.Sorted(maps.Keys(c.Members)) {
		u, err := catalogURL("catalog-peers", c.Members[name])
		if err != nil {
			return err
		}
		if other, twice := names[u.Host]; twice {
			return fmt.Errorf("--catalog-peers gives %s and %s the same address %s: each member needs its own", other, name, u.Host)
		}
		names[u.Host], c.Members[name] = name, u.String()
		if wildcard(u.Hostname()) {
			unreachable = name
		} else if !loopback(u.Hostname()) {
			remote = true
		}
	}
	if unreachable != "" && remote {
		return fmt.Errorf("--catalog-peers: other machines cannot dial %s at %s: give its address there, and set --catalog-peer-listen to listen on all addresses", unreachable, c.Members[unreachable])
	}
	return nil
}
