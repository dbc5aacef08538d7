// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
	"margay.dev/wire/session"
)

// checkAddresses adds to a cluster's status the faults that only a client can see. It dials the
// addresses as a new client with the same context would.
func (a *app) checkAddresses(ctx context.Context, t *connect.Target, s *control.Status) {
	trust := &tls.Config{MinVersion: tls.VersionTLS13, CurvePreferences: netdial.Curves()}
	if t.CA != "" {
		trust.RootCAs = x509.NewCertPool()
		trust.RootCAs.AppendCertsFromPEM([]byte(t.CA)) // checked by rest
	}
	var instances, brokers, strangers []string
	var dialing sync.WaitGroup
	dialing.Go(func() { instances = a.instanceFaults(ctx, t.HTTP, trust) })
	if len(t.Addresses) > 0 {
		dialing.Go(func() {
			strangers = a.strangers(ctx, s.Nodes, strings.HasPrefix(t.Addresses[0], connect.SchemeTLS), trust)
		})
	}
	// In an outage, other checks have the cause, and dialing would only delay them.
	if s.Verdict == control.Healthy && len(t.Addresses) > 0 {
		brokers = a.brokerFaults(ctx, s.Nodes, strings.HasPrefix(t.Addresses[0], connect.SchemeTLS), trust)
	}
	dialing.Wait()
	add := func(name string, faults []string) {
		if len(faults) == 0 {
			return
		}
		s.Checks = append(s.Checks, control.StatusCheck{Name: name, Advisory: true, Reason: strings.Join(faults, "; ")})
		if s.Verdict == control.Healthy {
			s.Verdict = control.Degraded
		}
	}
	add("instance_certificates", instances)
	add("advertised_addresses", append(brokers, strangers...))
}

// strangers describes the joined nodes that are down while another cluster's server has their address.
// That is what a first node becomes without its volume.
func (a *app) strangers(ctx context.Context, nodes []control.NodeDocument, tcp bool, trust *tls.Config) []string {
	ctx, cancel := context.WithTimeout(ctx, min(a.Global.Timeout/5, time.Second)) // usually nothing responds
	defer cancel()
	faults := make([]string, len(nodes))
	var dialing sync.WaitGroup
	for i, n := range nodes {
		if n.State == "up" || n.ControlAddress == "" {
			continue
		}
		dialing.Go(func() {
			_, err := certifiedName(ctx, n.Address, tcp, trust)
			if _, foreign := errors.AsType[x509.UnknownAuthorityError](err); foreign {
				faults[i] = fmt.Sprintf("a node of another cluster has the address of %s, %s: if %[1]s has started without its volume, "+
					"mount that and restart it with --no-create", n.Name, n.Address)
			}
		})
	}
	dialing.Wait()
	return slices.DeleteFunc(faults, func(f string) bool { return f == "" })
}

// instanceFaults describes the control plane instances whose certificate fails verification. Clients
// avoid such an instance silently, so the one that served the status is never among them.
func (a *app) instanceFaults(ctx context.Context, addresses string, trust *tls.Config) []string {
	all := strings.Split(addresses, ",")
	if len(all) == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout/5) // a frozen instance must not delay the status
	defer cancel()
	faults := make([]string, len(all))
	var dialing sync.WaitGroup
	for i, address := range all {
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil || u.Scheme != "https" {
			continue
		}
		// A joined node's context ends with its loopback address. Here, another server may own that.
		if i > 0 && connect.IsLoopbackHost(u.Hostname()) && slices.ContainsFunc(all, connect.IsRemoteURL) {
			continue
		}
		if u.Port() == "" {
			u.Host = net.JoinHostPort(u.Hostname(), "443")
		}
		dialing.Go(func() {
			conn, err := netdial.Dialer{}.DialTLS(ctx, u.Host, trust)
			if err == nil {
				_ = conn.Close() // nothing was sent
			} else if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
				faults[i] = fmt.Sprintf("the control plane at %s: %v", u.Host, bad.Err)
			}
		})
	}
	dialing.Wait()
	return slices.DeleteFunc(faults, func(f string) bool { return f == "" })
}

// brokerFaults describes the brokers that are not found at their advertised address. If none
// responds, it warns instead.
func (a *app) brokerFaults(ctx context.Context, nodes []control.NodeDocument, tcp bool, trust *tls.Config) []string {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	faults, responded := make([]string, len(nodes)), make([]bool, len(nodes))
	var dialing sync.WaitGroup
	for i, n := range nodes {
		dialing.Go(func() {
			name, err := certifiedName(ctx, n.Address, tcp, trust)
			_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
			responded[i] = err == nil || untrusted
			if err != nil {
				faults[i] = fmt.Sprintf("%s advertises %s, where this client cannot connect: %s", n.Name, n.Address, command.Message(err))
			} else if name != n.Name && slices.ContainsFunc(nodes, func(o control.NodeDocument) bool { return o.Name == name }) {
				faults[i] = fmt.Sprintf("%s advertises %s, which leads to %s", n.Name, n.Address, name)
			}
		})
	}
	dialing.Wait()
	faults = slices.DeleteFunc(faults, func(f string) bool { return f == "" })
	if slices.Contains(responded, true) {
		return faults
	}
	for _, fault := range faults {
		a.Warn("%s", fault)
	}
	return nil
}

// certifiedName returns the name in the certificate of the broker at address.
func certifiedName(ctx context.Context, address string, tcp bool, trust *tls.Config) (name string, err error) {
	var conn session.Conn
	if tcp {
		conn, err = session.DialTLS(ctx, nil, address, trust, session.Config{})
	} else {
		conn, err = session.DialQUIC(ctx, nil, address, trust, session.Config{})
	}
	if err != nil {
		return "", err
	}
	if cert := session.PeerCertificate(conn); cert != nil {
		name = cert.Subject.CommonName
	}
	_ = conn.Close(0, "") // nothing was sent
	return name, nil
}
