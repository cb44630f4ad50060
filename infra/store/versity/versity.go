package versity

import (
	"context"

	"github.com/varve-io/varve/infra/store"
)

// Program is the server.
func Program() store.Program {
	return store.Program{
		Name: "versitygw", Package: "github.com/versity/versitygw/cmd/versitygw", Version: "v1.8.0", Health: "/health",
		Command: func(address, dir, accessKey, secretKey string) (args, env []string) {
			return []string{"--quiet", "--port", address, "--health", "/health", "--region", store.Region, "--keep-alive", "posix", dir},
				[]string{"ROOT_ACCESS_KEY=" + accessKey, "ROOT_SECRET_KEY=" + secretKey}
		},
	}
}

// Start is [store.Start] of the server.
func Start(ctx context.Context, o store.Options) (*store.Server, error) {
	return store.Start(ctx, Program(), o)
}
