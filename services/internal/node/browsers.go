package node

import (
	"net"
	"net/http"

	"github.com/varve-io/varve/services/internal/base/run"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
	"github.com/varve-io/varve/services/internal/security/browser"
)

// browserPolicy returns the checks of Origin and Host that the configuration asks for.
func browserPolicy(cfg *run.Config) (*browser.Policy, error) {
	policy, err := browser.New(browser.Options{
		Origins: cfg.Browsers.AllowedOrigins, Hosts: cfg.Browsers.AllowedHosts, Addresses: []string{cfg.Listen, cfg.Admin, cfg.Advertise},
		Exposed: varvehttp.ResponseHeaders(),
	})
	if err != nil {
		return nil, &run.UsageError{Err: err}
	}
	return policy, nil
}

// protect puts the browser policy before all routes of the next listener that is served.
func (p *ports) protect(l net.Listener, h http.Handler) http.Handler {
	address, ok := l.Addr().(*net.TCPAddr)
	// The port of --admin-listen asks for no token.
	tokens := p.cfg.AuthMode() == run.AuthRequired && len(p.servers) == 0
	return p.browsers.Protect(browser.Port{Loopback: ok && address.IP.IsLoopback(), Tokens: tokens}, h)
}
