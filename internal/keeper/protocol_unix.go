// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

// A keeper's command line is
//
//	keeper --keeper DESCRIPTOR
//
// The descriptor is a Unix socket, which carries requests of one byte to the keeper, and reports back.
// A requestStart is followed by a [launch]. A keeper that has no command ignores all other requests,
// which its caller has sent before it read reportGone.

const keeperFlag = "--keeper"

// report is a keeper's message to its caller.
type report struct {
	Kind  reportKind
	Value uint32
}

type reportKind uint32

const (
	reportStarted    reportKind = iota // the value is the command's process id
	reportNotStarted                   // the value is an errno
	reportServed                       // a request has been served
	reportExited                       // the value is the command's wait status
	reportGone                         // no process is left, so the keeper can start another command
	reportTerminated                   // the keeper has got SIGTERM; it may be sent at any time
)

func readReport(from io.Reader) (r report, ok bool) {
	err := binary.Read(from, binary.NativeEndian, &r)
	return r, err == nil
}

// standardStreams is the number of descriptors in a launch.
const standardStreams = 3

// launch is a command for a keeper to start.
type launch struct {
	path      string
	argv, env []string
	streams   []int // the descriptors of standard input, output and error
}

// launchHeader precedes a launch's path, arguments and variables, which zero bytes separate.
type launchHeader struct{ Arguments, Size uint32 }

// sendLaunch sends a requestStart. After an error, the keeper does not start the command.
func sendLaunch(to *net.UnixConn, l launch) error {
	words := slices.Concat([]string{l.path}, l.argv, l.env)
	text := strings.Join(words, "\x00")
	if strings.Count(text, "\x00") >= len(words) {
		return syscall.EINVAL // as from exec, for a word with a zero byte
	}
	if _, _, err := to.WriteMsgUnix([]byte{byte(requestStart)}, syscall.UnixRights(l.streams...), nil); err != nil {
		return err
	}
	if err := binary.Write(to, binary.NativeEndian, launchHeader{uint32(len(l.argv)), uint32(len(text))}); err != nil {
		return err
	}
	_, err := io.WriteString(to, text)
	return err
}

// message is a request as a keeper receives it.
type message struct {
	request request
	launch  launch // set with requestStart
}

// readMessage returns false if the caller has closed the socket or died.
func readMessage(from *net.UnixConn) (m message, ok bool) {
	const descriptorSize = 4
	kind, control := make([]byte, 1), make([]byte, syscall.CmsgSpace(standardStreams*descriptorSize))
	n, controlSize, _, _, err := from.ReadMsgUnix(kind, control)
	if err != nil || n == 0 {
		return m, false
	}
	m.request = request(kind[0])
	if m.request != requestStart {
		return m, true
	}
	m.launch, ok = readLaunch(from, control[:controlSize])
	return m, ok
}

// readLaunch reads what follows a requestStart, whose control message has the descriptors.
func readLaunch(from io.Reader, control []byte) (l launch, ok bool) {
	rights, err := syscall.ParseSocketControlMessage(control)
	if err != nil || len(rights) != 1 {
		return l, false
	}
	l.streams, err = syscall.ParseUnixRights(&rights[0])
	if err != nil || len(l.streams) != standardStreams {
		return l, false
	}
	var header launchHeader
	if binary.Read(from, binary.NativeEndian, &header) != nil {
		return l, false
	}
	text := make([]byte, header.Size)
	if _, err = io.ReadFull(from, text); err != nil {
		return l, false
	}
	words := strings.Split(string(text), "\x00")
	l.path, l.argv, l.env = words[0], words[1:1+header.Arguments], words[1+header.Arguments:]
	return l, true
}

// socketOf takes over the descriptor of a Unix socket. No child inherits the result.
func socketOf(fd int) (*net.UnixConn, error) {
	file := os.NewFile(uintptr(fd), "keeper")
	defer closeAll(file)
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		_ = conn.Close() // unused
		return nil, syscall.EAFNOSUPPORT
	}
	return socket, nil
}
