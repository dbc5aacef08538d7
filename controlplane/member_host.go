// SPDX-License-Identifier: Apache-2.0

package controlplane

import "net"

// InterfaceHost returns the host of [Member.Address] if the machine had that IP address at the last call
// of [Member.SetHost], and otherwise "".
func (m *Member) InterfaceHost() string { return m.state.InterfaceHost }

// SetHost saves the host that the node advertises, and whether it is an IP address of the machine.
func (m *Member) SetHost(host string, isInterface bool) error {
	next := Member{m.dir, m.state}
	next.state.InterfaceHost = ""
	if isInterface {
		// Both change together. Otherwise, after a crash, the old address would pass for the operator's choice.
		_, port, _ := net.SplitHostPort(m.state.Address) // it has been bound
		next.state.Address, next.state.InterfaceHost = net.JoinHostPort(host, port), host
	}
	if next.state.InterfaceHost == m.state.InterfaceHost {
		return nil
	}
	if err := next.save(); err != nil {
		return err
	}
	m.state = next.state
	return nil
}
