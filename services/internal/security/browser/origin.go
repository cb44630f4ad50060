package browser

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
)

// origin is a normalized web origin. The port is empty if it is the scheme's default.
type origin struct{ scheme, host, port string }

// parseOrigin accepts SCHEME://HOST[:PORT] and nothing else.
func parseOrigin(s string) (origin, bool) {
	s = strings.ToLower(s)
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || s != u.Scheme+"://"+u.Host {
		return origin{}, false
	}
	o := origin{u.Scheme, u.Hostname(), u.Port()}
	if o.scheme == "http" && o.port == "80" || o.scheme == "https" && o.port == "443" {
		o.port = ""
	}
	return o, true
}

// origins is the parsed value of --allowed-origins.
type origins struct {
	all, localhost, self bool
	listed               []origin // A host may begin with "*.".
}

func parseOrigins(list []string) (out origins, _ error) {
	for _, s := range list {
		switch s = strings.TrimSpace(s); s {
		case "", "none":
		case "*":
			out.all = true
		case "localhost":
			out.localhost = true
		case "self":
			out.self = true
		default:
			o, ok := parseOrigin(strings.TrimSuffix(s, "/"))
			if !ok || strings.Contains(strings.TrimPrefix(o.host, "*."), "*") {
				return out, fmt.Errorf("--allowed-origins: %.100q is not an origin: use SCHEME://HOST[:PORT] as in https://app.example.com, or one of localhost, self, none and *", s)
			}
			out.listed = append(out.listed, o)
		}
	}
	return out, nil
}

// allow reports whether the value of an Origin header is allowed. ownHost is the request's Host
// header, or "" if the server's own origin is not to be trusted.
func (a origins) allow(header, ownHost string) bool {
	o, ok := parseOrigin(header)
	if a.all || !ok {
		return a.all
	}
	if o.scheme == "http" || o.scheme == "https" {
		own, _ := parseOrigin(o.scheme + "://" + ownHost)
		if a.localhost && isLocalhost(o.host) || a.self && o == own {
			return true
		}
	}
	for _, l := range a.listed {
		if l.scheme == o.scheme && l.port == o.port && matchHost(l.host, o.host) {
			return true
		}
	}
	return false
}

// isLocalhost reports whether browsers resolve a host to loopback without asking DNS.
func isLocalhost(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || ip.IsLoopback()
}

// matchHost compares a host with a name, with "*.DOMAIN" or with "*".
func matchHost(pattern, host string) bool {
	if suffix, ok := strings.CutPrefix(pattern, "*"); ok {
		return strings.HasSuffix(host, suffix)
	}
	return pattern == host
}
