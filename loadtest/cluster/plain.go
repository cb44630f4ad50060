package cluster

import (
	"path/filepath"
	"time"

	"github.com/varve-io/varve/infra/testkit/server"
)

// startLimit bounds the start of a broker that gets no second attempt.
const startLimit = 3 * time.Minute

// SmallLogFiles is a flag for tests that start many brokers. With it, a new broker fills 27 MiB
// of log files with zeros in place of 192 MiB. The log's budget stays the same.
const SmallLogFiles = "--wal-file-size=9MiB"

// Plain returns the setting of brokers that run with the product's defaults and the given flags.
// They need neither FUSE nor root, and one that exits stays down. The bucket is the directory
// "objects" in dir, which must be an absolute path. Callers may change the result: for example,
// RealNetwork = false allows partitions.
func Plain(varve, dir string, brokers int, flags ...string) Setting {
	return Setting{
		Programs: Programs{Varve: varve}, Dir: dir, Brokers: brokers, Flags: flags,
		Objects:  "dir://" + filepath.Join(dir, "objects"),
		Defaults: true, NoRestart: true, RealDisks: true, RealNetwork: true, RealClocks: true,
		defaultReplicas: true,
	}
}

// Single returns a broker that runs "varve server" with an address and the given flags, and no
// others. It does not run yet. Its output is appended to the file log. If it exits, it stays down.
func Single(varve, address, log string, flags ...string) *Broker {
	return &Broker{noRestart: true, standalone: true, Options: server.Options{
		Binary: varve, Address: address, Log: log, Ready: startLimit,
		Args: append([]string{"server", "--listen", address}, flags...),
	}}
}

// Dev is like [Single], but the broker runs "varve dev".
func Dev(varve, address, log string, flags ...string) *Broker {
	b := Single(varve, address, log, flags...)
	b.Options.Args[0] = "dev"
	return b
}
