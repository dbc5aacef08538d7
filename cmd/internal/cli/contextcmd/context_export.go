// SPDX-License-Identifier: Apache-2.0

package contextcmd

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// contextWait bounds the wait for a starting node to write its context.
	contextWait = time.Minute
	contextPoll = 100 * time.Millisecond
)

func (a *app) contextExportCommand() *cobra.Command {
	var await bool
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print the context in use with its secret, for another machine",
		Long: `Print the context in use as a file, including its API key. A node's own context has the rights of
the operator; for an application, use "margay key create --context-out".

--address replaces the addresses, for a reader that reaches the cluster through other ones.

To use a node in a container from its host:

  docker exec margay margay context export --wait | margay context add local - --use`,
		Example: `  margay context export --wait
  margay context export --address https://127.0.0.1:7423`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if await {
				a.awaitContext(cmd.Context())
			}
			t, err := a.Conn.Target()
			if err != nil {
				return err
			}
			if t.Token != "" {
				return exit.Misuse("export context: a context cannot hold a token; omit --token and MARGAY_TOKEN")
			}
			return a.printContextFile(t.Context)
		},
	}
	cmd.Flags().BoolVar(&await, "wait", false, "wait up to a minute for a starting node to write its context")
	return cmd
}

// awaitContext returns once the chosen context exists, or after contextWait. The caller reports why it
// cannot be read.
func (a *app) awaitContext(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, contextWait)
	defer cancel()
	for {
		c, err := a.Conn.ChosenContext()
		missing := (c == nil && err == nil) || errors.Is(err, fs.ErrNotExist)
		if !missing || !wait.Sleep(ctx, contextPoll) {
			return
		}
	}
}

// printContextFile prints YAML or JSON, both of which can be loaded as a context.
func (a *app) printContextFile(c control.Context) error {
	text, err := c.Text()
	if err != nil {
		return err
	}
	if a.Format() != output.JSON {
		return a.Raw(bytes.TrimSpace(text))
	}
	if c.SchemaRegistry != nil { // clients would refuse a field for it
		a.Warn("warning: a context in JSON cannot name a schema registry; omit --output json to keep it")
	}
	var fields map[string]any // the type has no JSON names
	if err := yaml.Unmarshal(text, &fields); err != nil {
		return err
	}
	return a.JSON(fields)
}
