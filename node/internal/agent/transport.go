// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

var (
	errDiverged     = errors.New("the control plane's catalog was restored from a backup")
	errUnregistered = errors.New("the broker is not registered")
	errSuperseded   = fmt.Errorf("%w: another process has registered under this broker's name", ErrRejected)
	errRemoved      = fmt.Errorf("%w: this broker was removed, or replaced by one that started without this directory; to join again, start it on an empty data directory", ErrRejected)
)

// These restart whenever a body makes progress.
const (
	callTimeout = 3 * time.Second
	bulkTimeout = 30 * time.Second // timeout of requests that wait, or may carry the whole catalog
)

// instance is one control-plane process.
type instance struct {
	url     string
	added   time.Time               // when the agent learned of the instance
	wake    chan struct{}           // triggers a heartbeat
	contact atomic.Pointer[contact] // the latest contact with the instance; never nil
	vouched atomic.Pointer[contact] // the latest contact that [instance.vouch] has recorded
	stale   atomic.Bool             // the instance's latest response had control.StaleHeader
	rejects atomic.Bool             // the latest heartbeat to the instance failed with [ErrRejected]
	// wontMigrate is set if the instance's latest response was 503 without [brokerapi.MigratesHeader].
	wontMigrate atomic.Bool
}

// contact is the result of the latest heartbeat that an instance accepted.
type contact struct {
	sent    time.Time
	version uint64
	skew    time.Duration
	formats control.FormatRange // format versions that the instance supports
	// confirmed is set if most clocks agree with the broker's, so that any skew is the instance's.
	confirmed bool
	stale     bool // the response had control.StaleHeader
}

func parseURLs(urls []string) (instances []*instance, err error) {
	for raw := range strings.SplitSeq(strings.Join(urls, ","), ",") {
		u, err := url.Parse(strings.TrimSpace(raw))
		if err != nil || u.Scheme != "https" || u.Host == "" {
			return nil, fmt.Errorf("control plane URL %q: want https://host:port", raw)
		}
		in := &instance{url: strings.TrimSuffix(u.String(), "/"), added: time.Now(), wake: make(chan struct{}, 1)}
		in.contact.Store(&contact{})
		instances = append(instances, in)
	}
	return instances, nil
}

func newHTTPClient(cfg *Config) *http.Client {
	dial := cfg.Dial
	if dial == nil {
		dial = netdial.Dialer{Timeout: callTimeout}.DialContext
	}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: dial, TLSClientConfig: cfg.TLS.Clone(), TLSHandshakeTimeout: callTimeout,
			ForceAttemptHTTP2: true, IdleConnTimeout: brokerapi.PollWait,
			// Pings end a long poll whose connection has silently died.
			HTTP2: &http.HTTP2Config{SendPingTimeout: time.Second, PingTimeout: 2 * time.Second},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// lastCurrent returns when the instance accepted a heartbeat, or the zero time if it is stale.
func (in *instance) lastCurrent() time.Time {
	if in.stale.Load() {
		return time.Time{}
	}
	return in.contact.Load().sent
}

// callAny sends a request to the instances until one succeeds, starting with the one heard from last.
// Those without a database come last.
func (a *Agent) callAny(ctx context.Context, path string, body, out any) (err error) {
	recent := func(x, y *instance) int { return y.lastCurrent().Compare(x.lastCurrent()) }
	for _, in := range slices.SortedFunc(slices.Values(a.instances()), recent) {
		if err = a.call(ctx, in, path, a.catalog.position(), body, out); err == nil {
			break
		}
	}
	return err
}

// call sends one request and decodes the body of its response into out, which may be nil.
func (a *Agent) call(ctx context.Context, in *instance, path string, head brokerapi.Head, body, out any) error {
	timeout := callTimeout
	if path == brokerapi.ChangesPath || path == brokerapi.RecoverPath || path == brokerapi.MeasurePath || path == brokerapi.KeysPath {
		timeout = bulkTimeout
	}
	ctx, cancel := wait.WithStallTimeout(ctx, timeout)
	defer cancel()
	b, err := json.Marshal(brokerapi.Request[any]{Cluster: a.cfg.Cluster, Incarnation: a.cfg.Node.Incarnation, Head: head, Body: body})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, in.url+path, bytes.NewReader(b))
	if err != nil {
		return err
	}
	req.Body = wait.Body(ctx, req.Body)
	req.Header.Set("Content-Type", "application/json")
	res, err := a.http.Do(req)
	if err != nil && a.cfg.HostsInstance { // after a missed rotation, the node's instance fetches the new CA
		return err
	}
	if err != nil {
		return classify(err)
	}
	defer res.Body.Close()
	in.stale.Store(res.Header.Get(control.StaleHeader) != "")
	in.wontMigrate.Store(res.StatusCode == http.StatusServiceUnavailable && res.Header.Get(brokerapi.MigratesHeader) == "")
	if b, err = io.ReadAll(io.LimitReader(wait.Body(ctx, res.Body), brokerapi.MaxBody)); err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		var p control.ProblemDocument
		switch {
		case json.Unmarshal(b, &p) != nil:
			return fmt.Errorf("%s%s: %s", in.url, path, res.Status)
		case res.StatusCode == http.StatusForbidden:
			return fmt.Errorf("%w: %s", ErrRejected, p.Detail)
		}
		return p.Err()
	}
	response := brokerapi.Response[any]{Body: out}
	if err := json.Unmarshal(b, &response); err != nil {
		return fmt.Errorf("%s%s: decode response: %w", in.url, path, err)
	}
	switch response.Refusal {
	case "":
		return nil
	case brokerapi.Diverged:
		return errDiverged
	case brokerapi.Unregistered:
		return errUnregistered
	case brokerapi.Superseded:
		return errSuperseded
	case brokerapi.Removed:
		return errRemoved
	}
	return fmt.Errorf("%s%s: refused: %s", in.url, path, response.Refusal)
}

// classify marks a certificate that either side refuses with [ErrRejected]. An instance whose own
// certificate has expired counts as down instead: it recovers when that is renewed.
func classify(err error) error {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return err
	}
	var theirs *tls.CertificateVerificationError
	var alert *net.OpError
	if errors.As(err, &theirs) || (errors.As(err, &alert) && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate")) {
		return fmt.Errorf("%w: %w: the broker and the control plane need certificates from the same CA, for the hosts they are reached at", ErrRejected, err)
	}
	return err
}
