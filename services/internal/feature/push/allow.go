package push

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

const maxURL = 2048

// errNotAllowed is matched by the refusals of an [Allowlist].
var errNotAllowed = errors.New("the broker's --push-allow does not admit")

// Allowlist says which hosts a broker may call. The zero value admits none.
type Allowlist struct {
	rules   []rule
	private []netip.Prefix // The ranges that are not public. The first match counts.
	nat64   netip.Prefix
}

// rule has either a name, which may begin with "*", or a range.
type rule struct {
	name      string
	addresses netip.Prefix
	port      uint16 // 0 means any.
}

const privateRanges = `0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16/32 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24
	192.168.0.0/16 198.18.0.0/15 240.0.0.0/4 ::1/128 fc00::/7 fe80::/10 2001::/23 2002::/16 ::/3 4000::/2 8000::/1`

// ParseAllowlist reads the values of --push-allow.
func ParseAllowlist(entries []string) (Allowlist, error) {
	a := Allowlist{nat64: netip.MustParsePrefix("64:ff9b::/96")}
	for text := range strings.FieldsSeq(privateRanges) {
		a.private = append(a.private, netip.MustParsePrefix(text))
	}
	for _, text := range entries {
		r, ok := parseRule(strings.TrimSpace(text))
		if !ok {
			return Allowlist{}, fmt.Errorf("--push-allow has the entry %q: use a name such as hooks.example.com or *.example.com, or an address, "+
				"each with an optional port, or a range such as 10.1.0.0/16, or * for all public hosts", text)
		}
		a.rules = append(a.rules, r)
	}
	return a, nil
}

func parseRule(text string) (r rule, ok bool) {
	if host, port, err := net.SplitHostPort(text); err == nil {
		if text, r.port = host, parsePort(port); r.port == 0 {
			return r, false
		}
	}
	if addr, err := netip.ParseAddr(text); err == nil {
		r.addresses = netip.PrefixFrom(addr, addr.BitLen())
	} else if r.addresses, err = netip.ParsePrefix(text); err != nil {
		r.name = canonical(text)
		return r, text == "*" || validName(strings.TrimPrefix(r.name, "*."))
	}
	return r, !r.addresses.Addr().Is4In6()
}

// parsePort returns 0 for an invalid port.
func parsePort(text string) uint16 {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}

func canonical(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

// validName also refuses the numbers that some resolvers take for addresses, such as 127.1.
func validName(name string) bool {
	labels := strings.Split(name, ".")
	_, err := strconv.ParseUint(labels[len(labels)-1], 0, 64)
	return err != nil && !slices.Contains(labels, "") && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
}

// checkURL parses a URL and checks what needs no resolver. Its errors quote only the host.
func (a *Allowlist) checkURL(text string) (_ *url.URL, port uint16, _ error) {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxURL || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(text, " #") {
		return nil, 0, meta.Invalidf("the URL is not valid: use one such as https://example.com/hook, of at most %d bytes, without spaces or a fragment", maxURL)
	}
	port = 443
	if u.Port() != "" {
		port = parsePort(u.Port())
	} else if u.Scheme == "http" {
		port = 80
	}
	if _, err := netip.ParseAddr(u.Hostname()); port == 0 || err != nil && !validName(canonical(u.Hostname())) {
		return nil, 0, meta.Invalidf("the URL's host or port is not valid: use an address or a name in ASCII, and a port from 1 to 65535")
	}
	if !a.admitsHost(u.Hostname(), port) {
		return nil, 0, meta.Errorf(meta.ErrInvalid, "%w %s: an operator must add it on every broker", errNotAllowed, u.Host)
	}
	return u, port, nil
}

func (a *Allowlist) admitsHost(host string, port uint16) bool {
	addr, notAddress := netip.ParseAddr(host)
	name := canonical(host)
	named := slices.ContainsFunc(a.rules, func(r rule) bool {
		suffix, wild := strings.CutPrefix(r.name, "*")
		return r.hasPort(port) && (r.name == name || wild && strings.HasSuffix(name, suffix))
	})
	if notAddress != nil {
		return named
	}
	return a.admitsAddress(addr, port, named)
}

func (r rule) hasPort(port uint16) bool { return r.port == 0 || r.port == port }

// admitsAddress reports whether an address is in a listed range, or is public and belongs to a listed name. A wide
// range such as 0.0.0.0/0 does not admit the private ones within it.
func (a *Allowlist) admitsAddress(addr netip.Addr, port uint16, named bool) bool {
	if addr = addr.Unmap(); a.nat64.Contains(addr) {
		addr = netip.AddrFrom4([4]byte(addr.AsSlice()[12:]))
	}
	if addr.IsUnspecified() || addr.IsMulticast() || addr.Zone() != "" {
		return false
	}
	bits := 0
	if i := slices.IndexFunc(a.private, func(p netip.Prefix) bool { return p.Contains(addr) }); i >= 0 {
		bits, named = a.private[i].Bits(), false
	}
	return named || slices.ContainsFunc(a.rules, func(r rule) bool {
		return r.hasPort(port) && r.addresses.Contains(addr) && r.addresses.Bits() >= bits
	})
}

// Redact returns a URL with only its scheme and host. Each other part may hold a credential.
func Redact(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host}).String()
}
