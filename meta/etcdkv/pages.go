package etcdkv

import (
	"net/netip"

	"go.etcd.io/etcd/server/v3/embed"
)

// hideFromPages keeps web pages from reading the HTTP routes of a plaintext client port, which
// show the command line among other things. Changes need gRPC, which a browser cannot send.
func hideFromPages(c *embed.Config) {
	c.CORS = map[string]struct{}{"none": {}} // An empty list would allow every origin.
	host := c.ListenClientUrls[0].Hostname()
	if ip, _ := netip.ParseAddr(host); ip.IsLoopback() || host == "localhost" {
		c.HostWhitelist = map[string]struct{}{"localhost": {}, "127.0.0.1": {}, "::1": {}, host: {}}
	}
}
