// SPDX-License-Identifier: Apache-2.0

// Package ports finds loopback ports for servers that restart on the same address.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
)

// The range is below the system's ephemeral ports, so no client socket takes a port while its server
// is down.
const first, count = 10_000, 22_000

// A process walks the range from a random start, so parallel tests never receive the same port.
var (
	start = rand.IntN(count)
	tried atomic.Int32
)

// Free returns n ports that are free for both UDP and TCP.
func Free(n int) ([]int, error) {
	var found []int
	for range n + 1000 {
		if port := first + (start+int(tried.Add(1)))%count; isFree(port) {
			if found = append(found, port); len(found) == n {
				return found, nil
			}
		}
	}
	return nil, fmt.Errorf("found only %d of %d free loopback ports", len(found), n)
}

// Address returns the loopback address with the port.
func Address(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

func isFree(port int) bool {
	loopback := net.IPv4(127, 0, 0, 1)
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: loopback, Port: port})
	if err != nil || udp.Close() != nil {
		return false
	}
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback, Port: port})
	return err == nil && tcp.Close() == nil
}
