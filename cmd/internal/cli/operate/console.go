// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/supervisor"
	"margay.dev/gateway"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

func (a *app) consoleCommand() *cobra.Command {
	var address string
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Print a one-time sign-in link for the web console",
		Long: `Print a link that signs a browser in to the web console with the rights of the current context.
The link works once, within 5 minutes, and does not contain the API key.

The command finds the console of "margay serve" and of "margay cluster up". For any other cluster,
name a gateway with --gateway. That gateway receives the context's credential.`,
		Example: `  margay console
  margay console --gateway https://margay.example.com`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.printConsoleLink(cmd.Context(), address) },
	}
	cmd.Flags().StringVar(&address, "gateway", "", "URL of the gateway that serves the console")
	return cmd
}

func (a *app) printConsoleLink(ctx context.Context, address string) error {
	t, err := a.Conn.Target()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	roots := x509.NewCertPool()
	// Unlike the cluster's servers, a gateway often has a public certificate.
	if system, err := x509.SystemCertPool(); err == nil && (address != "" || t.CA == "") {
		roots = system
	}
	roots.AppendCertsFromPEM([]byte(t.CA))
	if address == "" {
		address = a.findConsole(ctx, t, roots)
	}
	base, err := gateway.ParseAddress(address)
	if err != nil {
		return exit.Misuse("--gateway: %s", command.Message(err))
	}
	link, err := gateway.RequestLink(ctx, base, roots, cmp.Or(t.Token, t.APIKey))
	if errors.Is(err, code.NotFound) {
		return &exit.Error{Err: err, Do: "run `margay gateway`, and give its URL with --gateway"}
	}
	if errors.Is(err, code.Unavailable) {
		return exit.NoAnswerWithAdvice(err, base.String(), "check that the node or `margay gateway` is running there, or give another URL with --gateway")
	}
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Open this link within %.0f minutes. It works once.\n%s", gateway.LinkLife.Minutes(), a.Bold(link))
	return a.PrintOutcome(map[string]string{"url": link}, link, a.Lines(text))
}

// findConsole returns the gateway's URL if t is a local cluster, and otherwise that of one of t's nodes.
func (a *app) findConsole(ctx context.Context, t *connect.Target, roots *x509.CertPool) string {
	var dirs []string
	if filepath.Base(a.Global.Context) == "context.yaml" {
		dirs = append(dirs, filepath.Dir(a.Global.Context))
	}
	if dir, err := contexts.ClusterDir(a.Process.Getenv); err == nil {
		dirs = append(dirs, dir)
	}
	for _, dir := range dirs {
		own, err := control.LoadContext(filepath.Join(dir, "context.yaml"))
		if err != nil || own.HTTP != t.HTTP || own.CA != t.CA {
			continue
		}
		processes, _ := supervisor.Do(ctx, dir, "status") // none for a single node
		for _, p := range processes {
			if p.Name == local.Gateway {
				return p.HTTP
			}
		}
	}
	return a.nodeConsole(ctx, t, roots)
}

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
