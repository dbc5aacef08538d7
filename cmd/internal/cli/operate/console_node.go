// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

// nodeConsole returns the URL of the first of t's nodes that responds. If that node proves to run on
// this machine, it is the URL of its plain port, which a browser opens without a certificate warning.
func (a *app) nodeConsole(ctx context.Context, t *connect.Target, roots *x509.CertPool) string {
	urls := strings.Split(t.HTTP, ",")
	if !strings.HasPrefix(urls[0], "https://") {
		return urls[0]
	}
	for _, url := range urls {
		brief, cancel := context.WithTimeout(ctx, a.Global.Timeout/5) // a frozen node must leave time for the others
		plain, local, err := askPlainPort(brief, url, roots)
		cancel()
		switch {
		case err == nil && local:
			return cmp.Or(plain, url)
		case err == nil:
			return url
		}
	}
	return urls[0]
}

// askPlainPort returns the plain URL that a verified server reports, if any, and whether the server is
// on this machine. It sends no credential.
func askPlainPort(ctx context.Context, url string, roots *x509.CertPool) (plain string, local bool, err error) {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		from, _ := c.Conn.LocalAddr().(*net.TCPAddr)
		to, _ := c.Conn.RemoteAddr().(*net.TCPAddr)
		local = to.IP.IsLoopback() || to.IP.Equal(from.IP)
	}})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSpace(url)+"/livez", nil)
	if err != nil {
		return "", false, err
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, CurvePreferences: netdial.Curves()}, DisableKeepAlives: true, DialContext: netdial.Dialer{}.DialContext}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return "", false, err
	}
	return res.Header.Get(control.LocalHeader), local, res.Body.Close()
}
