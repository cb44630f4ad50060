package browser

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	connectcors "connectrpc.com/cors"
	"github.com/rs/cors"

	"github.com/varve-io/varve/sdk/link"
)

// Options configure a [Policy]. The zero value allows no page and no DNS name.
type Options struct {
	// Origins is the value of --allowed-origins.
	Origins []string
	// Hosts is the value of --allowed-hosts.
	Hosts []string
	// Addresses are the server's own addresses, as HOST:PORT. Their hosts are allowed.
	Addresses []string
	// Exposed are the response headers that pages may read, in addition to those of Connect.
	Exposed []string
}

// Policy decides which requests may come from a web page. It is safe for concurrent use.
type Policy struct {
	origins origins
	hosts   []string
	exposed []string
}

// New validates the options. An error names the flag that is wrong.
func New(o Options) (*Policy, error) {
	allowed, err := parseOrigins(o.Origins)
	if err != nil {
		return nil, err
	}
	p := &Policy{origins: allowed, exposed: o.Exposed}
	for _, h := range o.Hosts {
		h = strings.TrimSpace(h)
		if h != "*" && (h == "" || strings.ContainsAny(strings.TrimPrefix(h, "*."), "*/@ ")) {
			return nil, fmt.Errorf("--allowed-hosts: %.100q is not a host name: use a name such as varve.example.com, *.example.com, or *", h)
		}
		p.hosts = append(p.hosts, hostName(h))
	}
	for _, address := range o.Addresses {
		p.hosts = append(p.hosts, hostName(address))
	}
	for _, l := range allowed.listed { // A page that may call the server gains nothing by rebinding.
		p.hosts = append(p.hosts, l.host)
	}
	return p, nil
}

// Port describes the listener that a handler serves.
type Port struct {
	Loopback bool // Only this machine can connect.
	Tokens   bool // Requests need a token, which a page does not have.
}

// Protect returns a handler that passes only the allowed requests to next.
func (p *Policy) Protect(port Port, next http.Handler) http.Handler {
	crossOrigin := cors.New(cors.Options{
		AllowOriginFunc: func(string) bool { return true }, // Only allowed origins get this far.
		AllowedMethods:  append(connectcors.AllowedMethods(), http.MethodHead, http.MethodPut, http.MethodPatch, http.MethodDelete),
		AllowedHeaders:  []string{"*"},
		ExposedHeaders: append(slices.Concat(connectcors.ExposedHeaders(), p.exposed), "Content-Range", "Retry-After",
			link.ClusterHeader, link.BrokerHeader, link.BrokersHeader, link.VersionHeader, link.UndeliveredHeader),
		AllowPrivateNetwork: true,
		MaxAge:              7200,
	}).Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The broker that a request is relayed to must not add a second set of CORS headers.
		r = r.Clone(r.Context())
		r.Header.Del("Origin")
		r.Header.Del("Sec-Fetch-Site")
		next.ServeHTTP(w, r)
	}))
	// All responses share these values. The methods of http.Header replace a full slice, and never write into it.
	noSniff, sandbox, noStore := []string{"nosniff"}, []string{"sandbox; default-src 'none'"}, []string{"no-store"}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Any response may hold stored bytes. A handler that serves a page replaces the policy.
		h := w.Header()
		h["X-Content-Type-Options"] = noSniff
		h["Content-Security-Policy"] = sandbox
		// Some shared caches store a response although its request had a token, unless it forbids that.
		h["Cache-Control"] = noStore
		if reason := p.refusal(port, r); reason != "" {
			http.Error(w, reason, http.StatusForbidden)
		} else if len(r.Header["Origin"]) > 0 {
			crossOrigin.ServeHTTP(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// refusal returns why a request is refused, or "".
func (p *Policy) refusal(port Port, r *http.Request) string {
	given := r.Header["Origin"]
	for _, o := range given {
		ownHost := ""
		if port.Tokens || isLocalhost(hostName(r.Host)) { // Otherwise a rebound page would pass as the server's own.
			ownHost = r.Host
		}
		if !p.origins.allow(o, ownHost) {
			return fmt.Sprintf("origin %.50q is not allowed: add it to the server's --allowed-origins", o)
		}
	}
	// Browsers send no Origin header for images, scripts and the like.
	if len(given) == 0 && !p.origins.all && r.Header.Get("Sec-Fetch-Site") == "cross-site" && r.Header.Get("Sec-Fetch-Dest") != "document" {
		return "a page of another site may not embed this server's responses: send a CORS request from an origin in the server's --allowed-origins"
	}
	// Beyond loopback, programs reach the server under names that it cannot know. With TLS,
	// the browser compares the name with the certificate.
	if !port.Tokens && r.TLS == nil && (isBrowserRead(r) || port.Loopback && mayReadData(r)) && !p.allowHost(hostName(r.Host)) {
		return fmt.Sprintf("host %.50q is not allowed: use localhost or an IP address, or add the name to the server's --allowed-hosts", r.Host)
	}
	return ""
}

// isBrowserRead reports whether a request may be one that a browser sends without an Origin header.
// A page can change the Accept-Language header but cannot remove it.
func isBrowserRead(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
		(len(r.Header["Accept-Language"]) > 0 || strings.HasPrefix(r.UserAgent(), "Mozilla/"))
}

// mayReadData reports whether a request may fetch user data. Browsers send an Origin header with
// all other methods, so the host that those name does not matter.
func mayReadData(r *http.Request) bool {
	switch r.URL.Path {
	case "/healthz", "/readyz", link.BrokersPath, link.AppendPath:
		return false
	}
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// allowHost allows the listed names, and hosts that public DNS cannot rebind. The domain "internal"
// is reserved for private use; containers reach their machine as host.docker.internal.
func (p *Policy) allowHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || !strings.Contains(host, ".") || isLocalhost(host) || strings.HasSuffix(host, ".internal") {
		return true
	}
	return slices.ContainsFunc(p.hosts, func(pattern string) bool { return matchHost(pattern, host) })
}

// hostName returns the host of HOST[:PORT] in lower case and without a final dot.
func hostName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(address, "[]")), ".")
}
