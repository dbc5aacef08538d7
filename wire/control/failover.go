// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"margay.dev/wire/code"
)

const (
	tokenPath = "/v1/token"
	// hedgeDelay is how long a repeatable request waits for one instance before it also tries the next.
	hedgeDelay = 300 * time.Millisecond
)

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

// route sends a request to an instance that can serve it and returns the response body.
func (c *Client) route(ctx context.Context, r request) (body []byte, err error) {
	if len(c.bases) == 1 {
		return c.send(ctx, c.bases[0], r)
	}
	if r.repeatable() {
		return c.hedge(ctx, r)
	}
	// A change sent to a frozen instance has an unknown outcome, so find a responsive one first.
	probe := request{method: http.MethodGet, path: "/livez"}
	if _, err := c.hedge(ctx, probe); tryAnother(err) {
		return nil, err
	}
	first := int(c.preferred.Load())
	body, err = c.send(ctx, c.bases[first], r)
	for i := 1; i < len(c.bases) && tryAnother(err); i++ {
		base := c.bases[(first+i)%len(c.bases)]
		if _, down := c.send(ctx, base, probe); down == nil || ctx.Err() == nil && !tryAnother(down) {
			body, err = c.send(ctx, base, r)
		}
	}
	return body, err
}

// tryAnother reports whether err shows that an instance is out of service and applied nothing.
func tryAnother(err error) bool {
	down := errors.Is(err, code.Unavailable) || errors.Is(err, code.ShuttingDown) || errors.Is(err, code.Timeout)
	return down && code.From(err).Class != code.ClassUnknown
}

// hedge sends a repeatable request to the preferred instance, and to one more whenever an attempt
// fails or hedgeDelay passes. The first instance to respond becomes the preferred one.
func (c *Client) hedge(ctx context.Context, r request) ([]byte, error) {
	type result struct {
		instance int
		body     []byte
		err      error
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(c.bases))
	first := int(c.preferred.Load())
	for started, failed := 0, 0; ; {
		if started < len(c.bases) {
			i := (first + started) % len(c.bases)
			started++
			attempts.Go(func() {
				body, err := c.send(ctx, c.bases[i], r)
				results <- result{i, body, err}
			})
		}
		select {
		case <-time.After(hedgeDelay):
		case res := <-results:
			if !tryAnother(res.err) {
				c.preferred.Store(int32(res.instance))
				return res.body, res.err
			}
			if failed++; failed == len(c.bases) {
				return nil, res.err
			}
		}
	}
}
