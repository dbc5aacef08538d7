// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// probe checks that this process is found as the owner of its own sockets.
func probe() error {
	udp, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(Hidden(0)))
	if err != nil {
		return err
	}
	defer udp.Close() //nolint:errcheck // only a probe
	tcp, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(Hidden(0)))
	if err != nil {
		return err
	}
	defer tcp.Close() //nolint:errcheck // only a probe
	for _, address := range []net.Addr{udp.LocalAddr(), tcp.Addr()} {
		inode, err := socketInode(address.Network(), netip.MustParseAddrPort(address.String()), public(0))
		if err != nil {
			return err
		}
		if !owns(os.Getpid(), inode) {
			return errors.New("/proc does not list a process's sockets")
		}
	}
	return nil
}

// diagRequest is a netlink message with an inet_diag_req_v2; see sock_diag(7).
type diagRequest struct {
	Header               unix.NlMsghdr
	Family, Protocol     uint8
	_                    uint16
	States               uint32
	SourcePort, DestPort [2]byte
	Source, Dest         [16]byte
	_                    uint32
	Cookie               uint64
}

// inodeOffset is the position of idiag_inode in the response.
const inodeOffset = unix.SizeofNlMsghdr + 68

// socketInode looks up one socket. Reading /proc/net/tcp instead would walk all of the machine's.
func socketInode(network string, local, remote netip.AddrPort) (uint32, error) {
	req := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: math.MaxUint32, Cookie: math.MaxUint64}
	req.Header = unix.NlMsghdr{Len: uint32(binary.Size(req)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if network == "udp" {
		req.Protocol = unix.IPPROTO_UDP
		local, remote = remote, local // udp_diag takes the addresses of an arriving packet
	}
	binary.BigEndian.PutUint16(req.SourcePort[:], local.Port())
	binary.BigEndian.PutUint16(req.DestPort[:], remote.Port())
	copy(req.Source[:], local.Addr().Unmap().AsSlice())
	copy(req.Dest[:], remote.Addr().Unmap().AsSlice())
	message, _ := binary.Append(nil, binary.NativeEndian, req) // its size is fixed

	// The kernel responds during the write, so the read need not block.
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd) //nolint:errcheck // only a query
	if _, err := unix.Write(fd, message); err != nil {
		return 0, err
	}
	response := make([]byte, 1024)
	n, err := unix.Read(fd, response)
	if err != nil {
		return 0, err
	}
	if n < inodeOffset+4 || binary.NativeEndian.Uint16(response[4:]) != unix.SOCK_DIAG_BY_FAMILY {
		return 0, fmt.Errorf("the kernel does not report the %s socket", network)
	}
	return binary.NativeEndian.Uint32(response[inodeOffset:]), nil
}

func owns(pid int, inode uint32) bool {
	dir, socket := fmt.Sprintf("/proc/%d/fd/", pid), fmt.Sprintf("socket:[%d]", inode)
	entries, _ := os.ReadDir(dir) // the process may have exited
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		target, _ := os.Readlink(dir + e.Name()) // the descriptor may be closed
		return target == socket
	})
}
