// SPDX-License-Identifier: Apache-2.0

// Package hostport derives the addresses that a node advertises from those that it listens on.
package hostport

import (
	"net"
	"os"
	"regexp"
	"strings"
)

// Host returns the host of a HOST or HOST:PORT address, without the brackets of IPv6.
func Host(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}

// IsWildcard reports whether an address stands for all interfaces.
func IsWildcard(address string) bool {
	host := Host(address)
	return host == "" || net.ParseIP(host).IsUnspecified()
}

// IsLoopback reports whether a host, without a port, is localhost or a loopback IP address.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// Advertised returns the address that others dial to reach a socket. The setting is HOST, HOST:PORT
// or empty. If it is empty, the bound address is used, with fallback in place of a wildcard host.
func Advertised(setting, bound, fallback string) string {
	if _, _, err := net.SplitHostPort(setting); err == nil {
		return setting
	}
	host, port, _ := net.SplitHostPort(bound) // the address of a socket is well formed
	switch {
	case setting != "":
		host = Host(setting)
	case IsWildcard(bound):
		host = fallback
	}
	return net.JoinHostPort(host, port)
}

// WithPort returns the host of one address with the port of another.
func WithPort(address, other string) string {
	_, port, _ := net.SplitHostPort(other) // both have been bound
	return net.JoinHostPort(Host(address), port)
}

// hostName has no bound on the length, because compiling that would slow the start of every command.
var hostName = regexp.MustCompile(`^[\w.-]+$`)

// IsName reports whether text can be a host name in a certificate.
func IsName(text string) bool { return len(text) <= 253 && hostName.MatchString(text) }

// MachineHosts returns this machine's name and interface addresses, as far as they are available.
func MachineHosts() []string {
	var hosts []string
	if name, err := os.Hostname(); err == nil && IsName(name) {
		hosts = append(hosts, name)
	}
	addresses, _ := net.InterfaceAddrs() // some sandboxes forbid listing them
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			hosts = append(hosts, network.IP.String())
		}
	}
	return hosts
}
