// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"os"
	"regexp"
	"strings"
)

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}

func isWildcard(address string) bool {
	host := hostOf(address)
	return host == "" || net.ParseIP(host).IsUnspecified()
}

// advertised returns the address that others dial to reach a socket. The setting is HOST, HOST:PORT
// or empty. If it is empty, the bound address is used, with fallback in place of a wildcard host.
func advertised(setting, bound, fallback string) string {
	if _, _, err := net.SplitHostPort(setting); err == nil {
		return setting
	}
	host, port, _ := net.SplitHostPort(bound) // the address of a socket is well formed
	switch {
	case setting != "":
		host = hostOf(setting)
	case isWildcard(bound):
		host = fallback
	}
	return net.JoinHostPort(host, port)
}

// certificateHosts returns the hosts that a generated certificate must cover.
func (c *Config) certificateHosts() []string {
	var hosts []string
	for _, address := range []string{c.Listen, c.HTTP} {
		if isWildcard(address) {
			hosts = append(hosts, machineHosts()...)
		} else {
			hosts = append(hosts, hostOf(address))
		}
	}
	return append(hosts, c.TLS.Names...)
}

var hostName = regexp.MustCompile(`^[\w.-]{1,253}$`)

// machineHosts returns this machine's name and interface addresses, as far as they are available.
func machineHosts() []string {
	var hosts []string
	if name, err := os.Hostname(); err == nil && hostName.MatchString(name) {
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
