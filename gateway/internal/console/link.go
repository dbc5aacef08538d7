// SPDX-License-Identifier: Apache-2.0

package console

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

type linkResponse struct {
	Code string `json:"code"`
}

func (c *console) createLink(_ http.ResponseWriter, r *http.Request) (any, error) {
	credential, _ := control.BearerToken(r.Header.Get("Authorization"))
	l, err := c.newLogin(r, credential)
	if err != nil {
		return nil, err
	}
	link := linkResponse{c.newSecret()}
	c.links.put(link.Code, l)
	return link, nil
}

// ParseAddress parses the URL of a console. It refuses one that would expose a credential.
func ParseAddress(address string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(address))
	if err != nil || u.Hostname() == "" || u.User != nil || len(u.Path) > 1 || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, code.New(code.BadRequest, "want http://HOST:PORT or https://HOST:PORT")
	}
	if host := u.Hostname(); u.Scheme == "http" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return nil, code.New(code.BadRequest, "plain HTTP to another host would expose the credential: use https")
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// RequestLink returns a URL that signs a browser in once, with the rights of the credential. If
// roots is nil, it trusts the system's. It follows no redirects.
func RequestLink(ctx context.Context, base *url.URL, roots *x509.CertPool, credential string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base.String()+linksPath, nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+credential)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, CurvePreferences: netdial.Curves()}, DisableKeepAlives: true, DialContext: netdial.Dialer{}.DialContext}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return "", code.New(code.Unavailable, "request a sign-in link: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusNotFound {
		return "", code.New(code.NotFound, "%s does not serve the console", base)
	}
	var link linkResponse
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if err == nil {
		err = decodeResponse(res.StatusCode, body, &link)
	}
	if err != nil {
		return "", err
	}
	// Browsers do not send the fragment, so the code reaches no access log.
	return base.String() + "/#/signin/" + url.PathEscape(link.Code), nil
}
