// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// A cluster that has replaced its CA lists the trusted ones with each token. Successive CAs of a cluster
// have the same common name, and their subjects' serial numbers rise.

// CAGeneration returns 1 for a cluster's first CA, and one more for each that has replaced it.
func CAGeneration(ca *x509.Certificate) int {
	n, _ := strconv.Atoi(ca.Subject.SerialNumber) // the first has none
	return max(n, 1)
}

// ParseCAs returns the certificates in PEM text. It skips anything else.
func ParseCAs(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, ca)
		}
	}
	return all
}

// mergeCAs returns the certificates to trust once a cluster has listed its own, newest first. It returns
// nil if nothing changes.
func mergeCAs(have, listed []*x509.Certificate) (merged []*x509.Certificate) {
	if len(listed) == 0 {
		return nil
	}
	newest := listed[0]
	var kept []*x509.Certificate
	var related bool
	for _, ca := range have {
		if ca.Subject.CommonName != newest.Subject.CommonName { // such as the issuer of an operator's certificates
			merged = append(merged, ca)
			continue
		}
		related = true
		switch {
		case CAGeneration(ca) > CAGeneration(newest): // the instance has missed a rotation
			return nil
		case slices.ContainsFunc(listed[1:], ca.Equal):
			kept = append(kept, ca)
		}
	}
	// Only the newest is ever added, so that an instance that lags cannot bring back a stolen CA.
	merged = slices.Concat(merged, listed[:1], kept)
	if !related || slices.EqualFunc(merged, have, (*x509.Certificate).Equal) {
		return nil
	}
	return merged
}

// trustTransport is an HTTP transport whose trusted CAs can change.
type trustTransport struct {
	current atomic.Pointer[http.Transport]
	learned atomic.Pointer[x509.CertPool] // nil until the CAs have changed

	mu sync.Mutex
	ca []byte // PEM; empty if the client was given none, and so learns none
}

func newTrustTransport(first *http.Transport, ca []byte) *trustTransport {
	t := &trustTransport{ca: ca}
	t.current.Store(first)
	return t
}

func (t *trustTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.current.Load().RoundTrip(r)
}

func (t *trustTransport) CloseIdleConnections() { t.current.Load().CloseIdleConnections() }

// learn applies a cluster's list of CAs. It returns all trusted certificates if they have changed.
func (t *trustTransport) learn(listed []byte) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	merged := mergeCAs(ParseCAs(t.ca), ParseCAs(listed))
	if merged == nil {
		return nil
	}
	pool := x509.NewCertPool()
	t.ca = nil
	for _, ca := range merged {
		pool.AddCert(ca)
		t.ca = append(t.ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})...)
	}
	next := t.current.Load().Clone()
	next.TLSClientConfig.RootCAs = pool
	next.TLSNextProto = nil // the clone would share the old transport's HTTP/2 connections
	t.learned.Store(pool)
	t.current.Swap(next).CloseIdleConnections()
	return bytes.Clone(t.ca)
}

// learnCA follows a rotation of the cluster's CA.
func (c *Client) learnCA(t TokenResponse) {
	// Any program may own a plain port, so its response must not change whom the client trusts.
	plain := slices.ContainsFunc(c.instances(), func(u *url.URL) bool { return u.Scheme != "https" })
	if t.CA == "" || plain {
		return
	}
	if ca := c.trust.learn([]byte(t.CA)); ca != nil && c.cfg.OnCA != nil {
		c.cfg.OnCA(ca)
	}
}

// LearnedRoots returns the CAs that have replaced [ClientConfig.CA] in a rotation, or nil. The caller
// must not modify the pool.
func (c *Client) LearnedRoots() *x509.CertPool { return c.trust.learned.Load() }
