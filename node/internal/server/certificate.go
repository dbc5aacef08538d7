// SPDX-License-Identifier: Apache-2.0

package server

import (
	"crypto/tls"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ServerTLS returns the TLS configuration for clients and HTTP.
func (n *Node) ServerTLS() *tls.Config {
	if n.OperatorCert != nil {
		return n.OperatorCert.ServerTLS()
	}
	return n.Role.ServerTLS()
}

// ReloadCertificates reads the role's certificate and the operator's again, and reports whether
// either changed. After an error the old certificate stays in use.
func (n *Node) ReloadCertificates() (bool, error) {
	changed, err := n.Role.ReloadCertificate()
	if n.OperatorCert != nil {
		ownChanged, ownErr := n.OperatorCert.Reload()
		changed = changed || ownChanged
		err = errors.Join(err, ownErr)
	}
	if err != nil {
		n.refusedReloads.Inc()
	}
	return changed, err
}

func newRefusedReloads(r prometheus.Registerer) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "margay_certificate_reloads_refused_total",
		Help: "Reloads that kept the current certificate because the one on disk is unusable.",
	})
	r.MustRegister(c)
	return c
}

// certificateExpiry returns when the first of the certificates in use expires.
func (n *Node) certificateExpiry() time.Time {
	end := n.Role.CertificateExpiry()
	if n.OperatorCert == nil {
		return end
	}
	// A single node does not use its generated certificate if it has the operator's.
	if own := n.OperatorCert.Expires(); n.Role.Cluster() == nil || own.Before(end) {
		return own
	}
	return end
}
