package minio

import (
	"context"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/conda"
)

// Names of package store, for those who need no other server.
type (
	Options = store.Options
	Server  = store.Server
)

// Region is the region that the server says it is in.
const Region = store.Region

// Program is the server.
func Program() store.Program {
	return store.Program{
		Name: "minio", Package: "github.com/minio/minio", Version: "v0.0.0-20260212201848-7aac2a2c5b7c", Health: "/minio/health/ready",
		Find: conda.MinIO().Find,
		Command: func(address, dir, accessKey, secretKey string) (args, env []string) {
			return []string{"server", "--quiet", "--address", address, "--console-address", "127.0.0.1:0", dir},
				[]string{"MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey, "MINIO_BROWSER=off", "MINIO_UPDATE=off", "MINIO_CI_CD=on"}
		},
	}
}

// Install is [store.Install] of the server.
func Install(ctx context.Context) (string, error) { return store.Install(ctx, Program()) }

// Start is [store.Start] of the server.
func Start(ctx context.Context, o Options) (*Server, error) { return store.Start(ctx, Program(), o) }
