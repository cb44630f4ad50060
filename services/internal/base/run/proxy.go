package run

import (
	"cmp"
	"net/url"
	"os"
	"strings"
)

// BypassProxy adds the peer ports of the catalog's members to NO_PROXY. Package etcdkv connects directly, but
// cannot change the requests that etcd makes while a member starts. The standard library reads the variable only
// once, so a command calls this before its first request.
func (c *Config) BypassProxy() error {
	if len(c.Catalog.Members) == 0 {
		return nil
	}
	direct := strings.Fields(cmp.Or(os.Getenv("NO_PROXY"), os.Getenv("no_proxy")))
	for _, member := range c.Catalog.Members {
		u, err := url.Parse(member)
		if err != nil {
			return err
		}
		direct = append(direct, u.Host) // It has a port, so a bucket on the same host keeps its proxy.
	}
	return os.Setenv("NO_PROXY", strings.Join(direct, ","))
}
