// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
)

const (
	tokenPath = "/v1/token"
	// hedgeDelay is how long a repeatable request waits for one instance before it also tries the next.
	hedgeDelay = 300 * time.Millisecond
	// staleWait is how long a stale response is held back in the hope of a current one.
	staleWait = time.Second
)

// StaleHeader is set on the responses of an instance that cannot use its database, and whose copy of
// the catalog may therefore be out of date.
const StaleHeader = "Margay-Stale"

// errForeign marks an error response that is not a problem document.
var errForeign = errors.New("from a proxy or another server")

// request is one call to the API.
type request struct {
	method, path, token, match string
	body                       []byte
	mediaType                  string // the body's Content-Type
}

// repeatable reports whether the request changes nothing, so that it may be sent several times.
func (r request) repeatable() bool { return r.method == http.MethodGet || r.path == tokenPath }

func parseAddresses(cfg *ClientConfig) ([]*url.URL, error) {
	var bases []*url.URL
	for address := range strings.SplitSeq(cfg.Address, ",") {
		base, err := url.Parse(strings.TrimSpace(address))
		if err != nil || base.Host == "" || (base.Scheme != "http" && base.Scheme != "https") {
			return nil, code.New(code.BadRequest, "control plane address %q: want http://host:port or https://host:port", address)
		}
		if base.Scheme == "http" && !cfg.AllowPlain && !isLoopback(base.Hostname()) {
			return nil, code.New(code.BadRequest, "control plane address %q: plain HTTP to another host would expose the credential: use https", address)
		}
		base.Path = strings.TrimSuffix(base.Path, "/")
		bases = append(bases, base)
	}
	return bases, nil
}

// response is the result of one attempt at one instance.
type response struct {
	body    []byte
	err     error
	stale   bool // it has StaleHeader
	expired bool // the request's date was refused, and the client has corrected its clock
}

// route sends a request to an instance that can serve it and returns the response body.
func (c *Client) route(ctx context.Context, r request) ([]byte, error) {
	if len(c.instances()) == 1 {
		res := c.send(ctx, c.instances()[0], r)
		return res.body, res.err
	}
	left := make([]int, len(c.instances()))
	for i, first := 0, int(c.preferred.Load()); i < len(left); i++ {
		left[i] = (first + i) % len(left)
	}
	if r.repeatable() {
		_, res := c.hedge(ctx, left, r)
		return res.body, res.err
	}
	var refusal error
	for len(left) > 0 {
		i, err := c.responsive(ctx, left)
		if err != nil {
			return nil, likelier(refusal, err)
		}
		res := c.send(ctx, c.instances()[i], r)
		if !tryAnother(res.err) {
			return res.body, res.err
		}
		refusal, left = likelier(refusal, res.err), slices.DeleteFunc(left, func(j int) bool { return j == i })
	}
	return nil, refusal
}

// responsive chooses the instance for a change, which has an unknown outcome if the instance or its
// database hangs. It prefers a ready instance, but some changes need no database.
func (c *Client) responsive(ctx context.Context, instances []int) (int, error) {
	brief, cancel := context.WithTimeout(ctx, min(c.cfg.Timeout/2, time.Second+time.Duration(len(instances))*hedgeDelay))
	defer cancel()
	i, res := c.hedge(brief, instances, request{method: http.MethodGet, path: "/readyz"})
	if res.err != nil {
		i, res = c.hedge(ctx, instances, request{method: http.MethodGet, path: "/livez"})
	}
	if hidden := errors.Is(res.err, errForeign) && !isDown(res.err); hidden || !tryAnother(res.err) {
		return i, nil // a proxy may hide the probes
	}
	return 0, res.err
}

func isDown(err error) bool {
	return errors.Is(err, code.Unavailable) || errors.Is(err, code.ShuttingDown) || errors.Is(err, code.Timeout)
}

// tryAnother reports whether err shows that nothing was applied, for a reason that another instance
// may not have.
func tryAnother(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return (untrusted || isDown(err) || errors.Is(err, errForeign)) && code.From(err).Class != code.ClassUnknown
}

// likelier chooses between the errors of two instances. If one instance may recover, the other's
// fatal error must not end the caller's retries. first may be nil.
func likelier(first, second error) error {
	if first == nil || outranks(second, first) {
		return second
	}
	return first
}

// outranks reports whether err is to replace other. Of two instances that are down, one that has
// responded knows the cause, such as a lost majority.
func outranks(err, other error) bool {
	_, silent := errors.AsType[net.Error](err)
	_, otherSilent := errors.AsType[net.Error](other)
	return isDown(err) && (!isDown(other) || (otherSilent && !silent && !errors.Is(err, errForeign)))
}

// absentLocally reports whether err means only that no instance responded on this host. A joined node's
// context lists its loopback address, which fails first on any other host and is not the cause there.
func (c *Client) absentLocally(instance int, err error) bool {
	_, silent := errors.AsType[net.Error](err)
	return silent && isLoopback(c.instances()[instance].Hostname())
}

// hedge sends a repeatable request to the first instance, and to one more whenever an attempt fails
// or hedgeDelay passes. The instance whose response it returns becomes the preferred one. A stale
// response is returned only if the others fail or take longer than staleWait.
func (c *Client) hedge(ctx context.Context, instances []int, r request) (int, response) {
	type result struct {
		instance int
		response
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(instances))
	var best result
	var settle <-chan time.Time // set once best is a stale response
	var distrust error          // why a certificate was refused
	for started, ended := 0, 0; ended < len(instances); {
		var next <-chan time.Time
		if started < len(instances) {
			i := instances[started]
			started, next = started+1, time.After(hedgeDelay)
			attempts.Go(func() { results <- result{i, c.send(ctx, c.instances()[i], r)} })
		}
		select {
		case <-next:
		case <-settle:
			ended = len(instances)
		case res := <-results:
			ended++
			if cert, ok := errors.AsType[*tls.CertificateVerificationError](res.err); ok {
				distrust = fmt.Errorf("cannot verify the certificate of %s: %w", c.instances()[res.instance].Host, cert.Err)
			}
			switch failed := tryAnother(res.err) || errors.Is(res.err, code.Internal); {
			case !failed && !res.stale:
				best, ended = res, len(instances)
			case settle != nil:
			case !failed:
				best, settle = res, time.After(staleWait)
			case best.err == nil || outranks(res.err, best.err):
				best = res
			case isDown(res.err) && c.absentLocally(best.instance, best.err) && !c.absentLocally(res.instance, res.err):
				best = res
			}
		}
	}
	if !tryAnother(best.err) {
		c.preferred.Store(int32(best.instance))
	}
	if distrust != nil && isDown(best.err) {
		// The error stays retryable, but a client with an outdated CA must not see only an outage.
		down := code.From(best.err)
		best.err = code.New(down.Code, "%w", fmt.Errorf("%w; also %w", best.err, distrust)).WithClass(down.Class).Retry(down.RetryAfter)
	}
	return best.instance, best.response
}

// LocalHeader is set on a joined node's response to /livez, if the caller is on the node's host. It
// holds the URL of the node's plain HTTP port.
const LocalHeader = "Margay-Local"

// GatewaysHeader is set on a separate control plane's response to a path that it does not serve. It
// holds the HTTPS URLs of the cluster's gateways, with commas between them. Contexts do not list
// those, because clients refuse a context with an unknown field.
const GatewaysHeader = "Margay-Gateways"

// maxInstances bounds the instances that a client knows, unless it was configured with more.
const maxInstances = 16

// instances returns the base URLs. The list only grows, so an index stays valid.
func (c *Client) instances() []*url.URL { return *c.bases.Load() }

// learn adds the instances that a cluster of joined nodes lists with each token.
func (c *Client) learn(t TokenResponse) {
	// Instances present certificates from the cluster's CA, each for its own host.
	verifiable := len(c.cfg.CA) > 0 || (c.cfg.TLS != nil && c.cfg.TLS.RootCAs != nil)
	if t.Instances == "" || !verifiable || (c.cfg.TLS != nil && c.cfg.TLS.ServerName != "") {
		return
	}
	known := c.bases.Load()
	all := slices.Clone(*known)
	for address := range strings.SplitSeq(t.Instances, ",") {
		u, err := url.Parse(address)
		if err != nil || u.Scheme != "https" || u.Host == "" || len(all) >= maxInstances {
			continue
		}
		if !slices.ContainsFunc(all, func(have *url.URL) bool { return have.String() == u.String() }) {
			all = append(all, u)
		}
	}
	c.bases.CompareAndSwap(known, &all) // otherwise a concurrent exchange has added them
	if c.cfg.OnMembers != nil {
		c.cfg.OnMembers(strings.Split(t.Instances, ","), strings.FieldsFunc(t.Brokers, func(r rune) bool { return r == ',' }))
	}
}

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
