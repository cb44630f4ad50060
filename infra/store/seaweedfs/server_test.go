//go:build seaweedfs

package seaweedfs

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/loopback"
)

const bucketName = "varve"

// start runs a server with one bucket until the test ends.
func start(t *testing.T) *store.Server {
	args := []string{"-logtostderr", "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=64", "-filer", "-s3", "-s3.port.iceberg=0"}
	var ports []string
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		address, err := loopback.Hold()
		if err != nil {
			t.Fatal(err)
		}
		args, ports = append(args, "-"+flag+"="+port(address)), append(ports, port(address))
	}
	t.Cleanup(func() { // The server names a socket after each port, and leaves them when it is killed.
		for _, port := range ports {
			sockets, _ := filepath.Glob("/tmp/seaweedfs-*-" + port + ".sock")
			for _, socket := range sockets {
				_ = os.Remove(socket)
			}
		}
	})
	program := store.Program{Name: "SeaweedFS", Health: "/healthz", Command: func(address, dir, accessKey, secretKey string) ([]string, []string) {
		ports = append(ports, port(address))
		return append(args, "-dir="+dir, "-s3.port="+port(address)), []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
	}}
	binary, err := Find()
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Start(t.Context(), program, store.Options{Dir: t.TempDir(), Binary: binary})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	if err := s.MakeBucket(t.Context(), bucketName); err != nil {
		t.Fatal(err)
	}
	return s
}

func port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}
