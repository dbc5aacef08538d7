// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"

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
	if data, err := contexts.DataDir(a.Process.Getenv); err == nil {
		dirs = append(dirs, data+"-cluster")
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
