// SPDX-License-Identifier: Apache-2.0

// Package ports finds loopback ports for servers that must know their address before they start, or
// that restart on it.
//
// Such a port looks free while its server is down. To keep other processes from choosing it, a
// process takes its ports from blocks that it reserves by binding the first UDP port of each.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
	"syscall"
)

const (
	// The range is below the system's ephemeral ports, so no client socket takes a port while its
	// server is down.
	first, count = 10_000, 22_000
	blockSize    = 50
	// maxBlocks limits a process's reservations. It releases the oldest first.
	maxBlocks = 40
)

var (
	loopback = net.IPv4(127, 0, 0, 1)
	shared   = allocator{next: rand.IntN(count/blockSize) * blockSize}
)

// allocator walks the range, so parallel tests in one process never receive the same port.
type allocator struct {
	mu       sync.Mutex
	next     int // relative to first; initially the start of a block
	reserved []*net.UDPConn
}

// Free returns n ports that are free for both UDP and TCP.
func Free(n int) ([]int, error) { return shared.free(n) }

func (a *allocator) free(n int) ([]int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var found []int
	for range n + 1000 {
		port, step := first+a.next, 1
		if a.next%blockSize == 0 {
			if !a.reserve(port) {
				step = blockSize
			}
		} else if isFree(port) {
			found = append(found, port)
		}
		if a.next = (a.next + step) % count; len(found) == n {
			return found, nil
		}
	}
	return nil, fmt.Errorf("found only %d of %d free loopback ports", len(found), n)
}

// reserve reports whether it has reserved the block that starts at port.
func (a *allocator) reserve(port int) bool {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: loopback, Port: port})
	if err != nil {
		return false
	}
	if a.reserved = append(a.reserved, socket); len(a.reserved) > maxBlocks {
		_ = a.reserved[0].Close() // it was never used
		a.reserved = a.reserved[1:]
	}
	return true
}

// Addresses is like [Free], but returns loopback addresses.
func Addresses(n int) ([]string, error) {
	found, err := Free(n)
	addresses := make([]string, len(found))
	for i, port := range found {
		addresses[i] = Address(port)
	}
	return addresses, err
}

// Address returns the loopback address with the port.
func Address(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

func isFree(port int) bool {
	// A child that is forked meanwhile would hold the sockets until its exec, and the server could not
	// bind the port. On other systems, package net takes this lock itself.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: loopback, Port: port})
	if err != nil || udp.Close() != nil {
		return false
	}
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback, Port: port})
	return err == nil && tcp.Close() == nil
}
