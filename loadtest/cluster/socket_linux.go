package cluster

import (
	"encoding/binary"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// diagRequest is a struct nlmsghdr followed by a struct inet_diag_req_v2, see sock_diag(7).
type diagRequest struct {
	Header                 unix.NlMsghdr
	Family, Protocol       uint8
	_                      [2]byte
	States                 uint32
	FromPort, ToPort       [2]byte // In network byte order.
	FromAddress, ToAddress [16]byte
	Interface              uint32
	Cookie                 uint64
}

// diagInode is the offset of idiag_inode in a response.
const diagInode = unix.SizeofNlMsghdr + 68

// lookUpSocket asks the kernel for the inode of one IPv4 TCP socket. It returns "" if there is no
// such socket, or if the kernel cannot tell.
//
// Reading /proc/net/tcp instead takes tens of milliseconds. On a busy machine that makes
// connections time out, and their retries then keep the network from ever recovering.
func lookUpSocket(from, to *net.TCPAddr) string {
	r := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), Cookie: ^uint64(0)}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	binary.BigEndian.PutUint16(r.FromPort[:], uint16(from.Port))
	binary.BigEndian.PutUint16(r.ToPort[:], uint16(to.Port))
	copy(r.FromAddress[:], from.IP.To4())
	copy(r.ToAddress[:], to.IP.To4())
	request, err := binary.Append(nil, binary.NativeEndian, r)
	if err != nil {
		return ""
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return ""
	}
	defer func() { _ = unix.Close(fd) }()
	if _, err := unix.Write(fd, request); err != nil {
		return ""
	}
	response := make([]byte, 1024) // The kernel has answered before the write returns.
	n, err := unix.Read(fd, response)
	if err != nil || n < diagInode+4 || binary.NativeEndian.Uint16(response[4:]) != unix.SOCK_DIAG_BY_FAMILY {
		return ""
	}
	return fmt.Sprint(binary.NativeEndian.Uint32(response[diagInode:]))
}
