// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/netdial"
)

func (a *app) probeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "probe URL",
		Short: "Check a health endpoint, for containers without curl",
		Long: `Send a GET request without credentials, and succeed if the status is 200. The command uses no
context and no proxy. For HTTPS, name the cluster's ca.crt with --ca.`,
		Example: `  margay probe http://127.0.0.1:7421/readyz
  margay probe --ca certs/ca.crt https://127.0.0.1:7423/readyz/replicas`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return a.probe(cmd.Context(), args[0]) },
	}
}

func (a *app) probe(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil || req.URL.Host == "" || (req.URL.Scheme != "http" && req.URL.Scheme != "https") {
		return exit.Misuse("%.100q: want a URL such as http://127.0.0.1:7421/readyz", url)
	}
	trust := &tls.Config{CurvePreferences: netdial.Curves()}
	if a.Global.Ca != "" {
		pem, err := identity.ReadPEM(a.Global.Ca)
		if err != nil {
			return exit.Misuse("--ca: %w", err)
		}
		if trust.RootCAs = x509.NewCertPool(); !trust.RootCAs.AppendCertsFromPEM(pem) {
			return exit.Misuse("--ca: %s contains no PEM certificate", a.Global.Ca)
		}
	}
	res, err := (&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true, DialContext: netdial.Dialer{}.DialContext}).RoundTrip(req)
	if err != nil {
		return exit.NoAnswer(err, url)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(res.Body, 4<<10)) // the status has decided the result
		err := fmt.Errorf("%s: %s", res.Status, strings.TrimSpace(string(body)))
		return &exit.Error{Err: err, Code: exit.Refused, Do: "see the log of the process"}
	}
	return a.PrintOutcome(map[string]bool{"ok": true}, "ok", "ok")
}
