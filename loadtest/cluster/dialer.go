package cluster

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// ownerOf finds the process at the other end of a connection from this machine, of those
// given, and returns its index; client when it is none of them. All brokers come from
// the same address, so the kernel is asked whose socket it is (proc(5), net/tcp).
func ownerOf(c net.Conn, pids []int) int {
	from, to := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	inode := lookUpSocket(from, to)
	if inode == "" {
		inode = socketOf(from.Port, to.Port)
	}
	if inode == "" {
		return client
	}
	for i, pid := range pids {
		if pid == 0 {
			continue
		}
		files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		if err != nil {
			continue
		}
		for _, f := range files {
			if to, err := os.Readlink(f); err == nil && to == "socket:["+inode+"]" {
				return i
			}
		}
	}
	return client
}

// socketOf is the inode of the socket that goes from one local port to another.
func socketOf(from, to int) string {
	f, err := os.Open("/proc/net/tcp")
	if err != nil {
		return ""
	}
	defer f.Close()
	local, remote := fmt.Sprintf(":%04X", from), fmt.Sprintf(":%04X", to)
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) > 9 && strings.HasSuffix(fields[1], local) && strings.HasSuffix(fields[2], remote) {
			return fields[9]
		}
	}
	return ""
}
