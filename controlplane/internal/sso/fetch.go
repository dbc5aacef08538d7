// SPDX-License-Identifier: Apache-2.0

package sso

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"margay.dev/wire/netdial"
)

const (
	fetchTimeout = 10 * time.Second
	// refreshWait is how long logins wait for a fetch if there is an earlier copy of the document.
	refreshWait = 1500 * time.Millisecond
	maxDocument = 1 << 20
	maxURLs     = 32 // URLs of one issuer; redirects may lead to ever new ones
	// coolDown is the least time between two fetches of a URL. Anyone can present a token with an
	// unknown key id, and each would otherwise cause a fetch.
	coolDown = 5 * time.Second
)

var errSlow = errors.New("the issuer has not responded yet")

// fetcher is a transport for one issuer's documents. It requires TLS, repeats each outcome for the
// length of the cool-down, and returns the last good copy while the issuer fails or hangs.
type fetcher struct {
	next http.RoundTripper
	wall func() time.Time

	mu        sync.Mutex
	documents map[string]*document // by URL
	failure   error                // error of the latest request, also if it got an earlier copy
}

// document is the state of one URL. The fetcher's mutex guards it.
type document struct {
	done    chan struct{} // closed when the latest fetch has ended
	overdue time.Time     // refreshWait after it began
	ended   time.Time
	err     error // errSlow during a fetch

	response *http.Response // the last good one
	body     []byte
}

func newFetcher(ca string, wall func() time.Time) *fetcher {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, DialContext: netdial.Dialer{}.DialContext}
	if ca != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(ca))
	}
	return &fetcher{next: transport, wall: wall, documents: map[string]*document{}}
}

// failing returns why the latest request got no fresh document, or nil.
func (f *fetcher) failing() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failure
}

func (f *fetcher) RoundTrip(r *http.Request) (*http.Response, error) {
	if !secure(r.URL) {
		return nil, errors.New("https is required")
	}
	d, done, overdue := f.refresh(r)
	select {
	case <-done:
	case <-overdue:
	case <-r.Context().Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failure = d.err; d.response == nil {
		return nil, d.err
	}
	res := *d.response
	res.Body = io.NopCloser(bytes.NewReader(d.body))
	return &res, nil
}

// refresh starts a fetch, unless one is running or has just ended. If there is no earlier copy,
// overdue is nil.
func (f *fetcher) refresh(r *http.Request) (d *document, done <-chan struct{}, overdue <-chan time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	d, known := f.documents[r.URL.String()]
	if !known {
		if len(f.documents) >= maxURLs {
			clear(f.documents)
		}
		d = &document{}
		f.documents[r.URL.String()] = d
	}
	if !known || (!errors.Is(d.err, errSlow) && f.wall().Sub(d.ended).Abs() >= coolDown) {
		d.done, d.overdue, d.err = make(chan struct{}), time.Now().Add(refreshWait), errSlow
		// The fetch outlives its request, so that a slow issuer's response serves the next login.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), fetchTimeout)
		detached := r.Clone(ctx)
		go func() {
			defer cancel()
			f.fetch(detached, d)
		}()
	}
	if d.response != nil {
		overdue = time.After(time.Until(d.overdue))
	}
	return d, d.done, overdue
}

func (f *fetcher) fetch(r *http.Request, d *document) {
	var body []byte
	res, err := f.next.RoundTrip(r)
	if err == nil {
		body, err = io.ReadAll(http.MaxBytesReader(nil, res.Body, maxDocument))
		_ = res.Body.Close() // the body has been read
		redirect := res.StatusCode/100 == 3
		if err == nil && !redirect && (res.StatusCode != http.StatusOK || !json.Valid(body)) {
			err = fmt.Errorf("%s: %.100q", res.Status, body)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if d.ended, d.err = f.wall(), err; err == nil {
		d.response, d.body = res, body
	}
	close(d.done)
}
