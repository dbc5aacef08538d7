// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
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
	return isDown(err) && (!isDown(other) || otherSilent && !silent && !errors.Is(err, errForeign))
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
