package doctor

import (
	"errors"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/unit"
)

// minOpenFiles is the limit on open files below which a server accepts only a few hundred clients.
const minOpenFiles = 1024

// checkConfiguration looks for settings that are valid, but risky or wrong for this machine.
func (e *examination) checkConfiguration() {
	const check = "configuration"
	cfg := e.Config
	e.ok(check, "the settings are valid: broker %s, fsync %s, log budget %v, catalog quota %v", cfg.Broker, cfg.Fsync, cfg.WALBudget, cfg.Catalog.Quota)
	for _, address := range []string{cfg.Listen, cfg.Admin, cfg.Kafka.Listen} {
		if err := checkLocalHost(address); err != nil {
			e.add(check, Failed, "Listen on an address of this machine. --advertise sets the address that clients and other brokers are given.", "cannot listen on %s: %v", address, err)
		}
	}
	if cfg.Insecure {
		e.add(check, Warning, "Allow only trusted machines to reach the server's ports.", "--insecure allows unencrypted traffic and, unless tokens are required, gives full access to anyone who can connect")
	}
	if advertised, err := cfg.Advertised(cfg.Listen); err != nil {
		e.add(check, Failed, "Set --advertise to this machine's address.", "%v", err)
	} else if cfg.UnreachableByPeers(advertised) {
		e.add(check, Failed, "Set --listen and --advertise to an address that the other machines can reach.", "brokers on other machines cannot reach this one at %s", advertised)
	}
	if n := len(cfg.Catalog.Members); n > 0 && n%2 == 0 {
		e.add(check, Warning, "Use 3 or 5 members in --catalog-peers.", "a catalog of %d members tolerates no more failures than one of %d", n, n-1)
	}
	if cfg.Fsync == "periodic" {
		e.checkPeriodicSync()
	}
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil && files.Cur < minOpenFiles {
		e.add(check, Warning, "Raise the limit (ulimit -n, or LimitNOFILE under systemd) to 65536.", "the limit of %d open files allows few client connections", files.Cur)
	}
}

// checkLocalHost returns an error if the host of an address is not this machine. It binds a free
// port, because a starting server may be about to take the configured one.
func checkLocalHost(address string) error {
	host, _, _ := net.SplitHostPort(address)
	if host == "" {
		return nil
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if failure, ok := errors.AsType[*net.OpError](err); ok {
		return failure.Err
	} else if err != nil {
		return err
	}
	return l.Close()
}

func (e *examination) checkPeriodicSync() {
	const check = "configuration"
	cfg := e.Config
	if !cfg.Clustered() || cfg.Copies == 1 {
		e.add(check, Warning, "Use --fsync commit, or several replicas.", "with --fsync periodic and one replica, a power failure can lose the records acknowledged in the last %s", unit.Duration(cfg.FsyncInterval))
	}
	candidates := []string{os.Getenv("XDG_RUNTIME_DIR"), "/run"}
	if cfg.Runtime != "" {
		candidates = []string{existingAncestor(cfg.Runtime)}
	}
	if !slices.ContainsFunc(candidates, func(dir string) bool { return unix.Access(dir, unix.W_OK) == nil }) {
		e.add(check, Warning, "Set --runtime-dir to a writable directory that a reboot empties.", "--fsync periodic has no writable runtime directory, so a crash is treated as a power failure")
	}
}
