// SPDX-License-Identifier: Apache-2.0

package httpserver

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Proxies lists the networks whose X-Forwarded-For header is believed. The zero value trusts none.
type Proxies []netip.Prefix

// String returns the networks, separated by commas.
func (p Proxies) String() string {
	items := make([]string, len(p))
	for i, network := range p {
		items[i] = network.String()
	}
	return strings.Join(items, ",")
}

// UnmarshalText reads a comma-separated list of IP addresses and CIDR networks.
func (p *Proxies) UnmarshalText(text []byte) error {
	var all Proxies
	for item := range strings.FieldsSeq(strings.ReplaceAll(string(text), ",", " ")) {
		network, err := netip.ParsePrefix(item)
		if ip, notIP := netip.ParseAddr(item); notIP == nil {
			network, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil {
			return fmt.Errorf("%.100q: want an IP address, or a network such as 192.0.2.0/24", item)
		}
		all = append(all, network)
	}
	*p = all
	return nil
}

// Handler sets the RemoteAddr of a request from a trusted proxy to the caller's address, with port 0.
// That is the last address in X-Forwarded-For that is not itself trusted; the caller may have written
// the earlier ones.
func (p Proxies) Handler(next http.Handler) http.Handler {
	if len(p) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer := parseHop(r.RemoteAddr)
		if caller := p.caller(peer, r.Header.Values("X-Forwarded-For")); caller != peer {
			forwarded := *r
			forwarded.RemoteAddr = netip.AddrPortFrom(caller, 0).String()
			r = &forwarded
		}
		next.ServeHTTP(w, r)
	})
}

// Proxied is a listener whose connections may come from trusted proxies.
type Proxied struct {
	net.Listener
	Proxies Proxies
}

// ProxiesOf returns the proxies of a [Proxied] listener, and none for any other.
func ProxiesOf(l net.Listener) Proxies {
	p, _ := l.(Proxied)
	return p.Proxies
}

func (p Proxies) caller(peer netip.Addr, headers []string) netip.Addr {
	for _, hop := range slices.Backward(strings.Split(strings.Join(headers, ","), ",")) {
		before := parseHop(strings.TrimSpace(hop))
		if !before.IsValid() || !slices.ContainsFunc(p, func(network netip.Prefix) bool { return network.Contains(peer) }) {
			break
		}
		peer = before
	}
	return peer
}

// parseHop reads an IP address with or without a port. It returns the zero value for anything else.
func parseHop(text string) netip.Addr {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		ip = withPort.Addr()
	}
	return ip.Unmap().WithZone("")
}
