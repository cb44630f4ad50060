package etcdkv

import (
	"net/http"
	"net/url"
	"strings"
	"sync"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// startPlain starts etcd with a plaintext peer port that refuses web pages, which etcd's own
// would serve.
func startPlain(c *embed.Config, log *zap.Logger) (m running, err error) {
	peers, err := listenTimed(c.ListenPeerUrls[0].Host)
	if err != nil {
		return m, err
	}
	defer func() {
		if m.server == nil { // etcd may also end this goroutine.
			_ = peers.Close()
		}
	}()
	c.ListenPeerUrls = []url.URL{}
	hideFromPages(c)
	e, err := startEmbedded(c)
	if err != nil {
		return m, err
	}
	var serving sync.WaitGroup
	server := newPeerServer(e.server, nil, log)
	serving.Go(func() { _ = server.Serve(peers) }) // It returns when the server is closed.
	return running{e.server, func() {
		e.stop()
		_ = server.Close() // etcd has ended the requests.
		serving.Wait()
	}}, nil
}

// fromBrowser reports whether a request has headers that browsers send and members never do. A
// page that has rebound its host name sends no Origin with a GET.
func fromBrowser(r *http.Request) bool {
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Mode") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/") ||
		len(r.Header["Accept-Language"]) > 0 // A page can change its user agent, but cannot remove this.
}
