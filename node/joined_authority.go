// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/wire/wait"
)

// The CAs of a joined node change in a rotation, whereas a [tls.Config] has fixed ones. This file makes
// the node's long-lived listeners and clients follow.

// authorityChanged implements [controlplane.MemberConfig.AuthorityChanged].
func (j *joined) authorityChanged() error {
	if _, err := j.reloadCertificate(); err != nil {
		return err
	}
	wait.Signal(j.changed) // the node's context lists the CAs
	return j.gateway.refresh()
}

// instanceTLS returns the configuration for connections to the control plane.
func (m *member) instanceTLS() *tls.Config {
	c := m.verifyInstances.addTo(m.cert.ClientTLS(""))
	if m.verifyInstances == nil {
		return c
	}
	checkKey := c.VerifyConnection
	c.InsecureSkipVerify = true // VerifyConnection does it, with the current CAs
	c.VerifyConnection = func(s tls.ConnectionState) (err error) {
		// ServerName is empty for an IP address. The key identifies the member in either case.
		options := x509.VerifyOptions{Roots: m.cert.ClientTLS("").RootCAs, DNSName: s.ServerName}
		if s.VerifiedChains, err = s.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return checkKey(s)
	}
	return c
}

// listenerTLS returns the configuration for accepting other brokers.
func (p *peerNetwork) listenerTLS() *tls.Config {
	c := p.verify.addTo(p.cert.PeerTLS())
	if p.verify == nil {
		return c
	}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := p.verify.addTo(p.cert.PeerTLS())
		current.NextProtos = []string{p.session.ALPN}
		return current, nil
	}
	return c
}

// followingFrontend replaces a [Frontend] whenever the CAs change, because its [Backend] has fixed ones.
// The callers of the old one see what they would in a restart of the node.
type followingFrontend struct {
	current atomic.Pointer[Frontend]

	mu      sync.Mutex
	create  func(Backend) (Frontend, error) // nil unless the frontend is open
	ca      func() []byte
	backend Backend
	metrics *revocableRegisterer
}

// open creates the first frontend, and returns one that stands for it and its successors.
func (f *followingFrontend) open(b Backend, create func(Backend) (Frontend, error), ca func() []byte) (Frontend, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.metrics = &revocableRegisterer{Registerer: b.Registerer}
	b.Registerer = f.metrics
	b.CA = ca() // read under the lock, so that no refresh is missed
	first, err := create(b)
	if err != nil {
		return Frontend{}, err
	}
	f.create, f.ca, f.backend = create, ca, b
	f.current.Store(&first)
	return Frontend{Handler: f, Connections: first.Connections, Close: f.close}, nil
}

func (f *followingFrontend) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.current.Load().Handler.ServeHTTP(w, r)
}

// refresh replaces the frontend if the CAs have changed.
func (f *followingFrontend) refresh() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.create == nil {
		return nil
	}
	b := f.backend
	b.CA = f.ca()
	if bytes.Equal(b.CA, f.backend.CA) {
		return nil
	}
	f.metrics.unregisterAll()
	next, err := f.create(b)
	if err != nil {
		return err
	}
	f.backend = b
	f.current.Swap(&next).Close()
	return nil
}

func (f *followingFrontend) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.create = nil
	f.current.Load().Close()
}

// revocableRegisterer remembers its collectors, so that a frontend's successor can register the same names.
type revocableRegisterer struct {
	prometheus.Registerer

	mu         sync.Mutex
	collectors []prometheus.Collector
}

func (r *revocableRegisterer) Register(c prometheus.Collector) error {
	if err := r.Registerer.Register(c); err != nil {
		return err
	}
	r.remember(c)
	return nil
}

func (r *revocableRegisterer) MustRegister(all ...prometheus.Collector) {
	r.Registerer.MustRegister(all...)
	r.remember(all...)
}

func (r *revocableRegisterer) remember(all ...prometheus.Collector) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collectors = append(r.collectors, all...)
}

func (r *revocableRegisterer) unregisterAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.collectors {
		r.Unregister(c)
	}
	r.collectors = nil
}
