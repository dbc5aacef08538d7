// SPDX-License-Identifier: Apache-2.0

// Package registries opens the schema registry that a command uses: the context's, or an external
// one that flags name. It also implements --schema and --key-schema, which encode JSON. They register
// nothing, so that a typo creates no version.
package registries

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/userinput"
	"margay.dev/schemas/rest"
	"margay.dev/wire/control"
)

// Opener opens the schema registries of one run.
type Opener struct {
	conn   *connect.Connector
	global *command.Globals
	getenv func(string) string
	flags  Flags // shared by all commands, because only one of them runs
}

// NewOpener returns an Opener. It reads global at each use, so the flags may be parsed later.
func NewOpener(conn *connect.Connector, global *command.Globals, getenv func(string) string) *Opener {
	return &Opener{conn: conn, global: global, getenv: getenv}
}

// Flags name an external schema registry, which replaces the context's.
type Flags struct {
	URL, CAFile string
}

// Define adds the flags.
func (f *Flags) Define(flags *pflag.FlagSet) {
	flags.StringVar(&f.URL, "registry", "", "external schema registry to use instead of the context's, as http(s)://[USER:PASSWORD@]HOST:PORT; also MARGAY_REGISTRY")
	flags.StringVar(&f.CAFile, "registry-ca", "", "file of the CA certificates of --registry (default: the system's)")
	command.FromEnvironment(flags, "registry")
}

// Registry returns the registry that the flags name, or else fallback, which may be nil.
func (f *Flags) Registry(home string, fallback *control.SchemaRegistry) (*control.SchemaRegistry, error) {
	if f.URL == "" {
		if f.CAFile != "" {
			return nil, exit.Misuse("a CA for the schema registry needs that registry's URL")
		}
		return fallback, nil
	}
	r := &control.SchemaRegistry{URL: f.URL}
	if f.CAFile != "" {
		pem, err := identity.ReadPEM(userinput.ExpandHome(f.CAFile, home))
		if err != nil {
			return nil, exit.Misuse("the schema registry's CA: %w", err)
		}
		r.CA = string(pem)
	}
	return r, nil
}

// Open returns a client of r. clusterCA and the URLs of the cluster's nodes apply if r is built in. The
// caller closes the client.
func (o *Opener) Open(r *control.SchemaRegistry, clusterCA string, nodes ...string) (*rest.Client, error) {
	cfg := rest.Config{URL: r.URL, Builtin: r.Builtin, CA: []byte(r.CA), Timeout: o.global.Timeout}
	if r.Builtin {
		cfg.CA, cfg.Nodes = []byte(clusterCA), nodes
	}
	c, err := rest.New(cfg)
	if err != nil {
		return nil, exit.Misuse("%s", command.Message(err))
	}
	return c, nil
}

// ForLog returns a client of the schema registry for a log's namespace. The log is named as the user typed
// it, and need not exist. The caller closes the client.
func (o *Opener) ForLog(log string) (*rest.Client, error) {
	external, err := o.flags.Registry(o.getenv("HOME"), nil)
	if err != nil {
		return nil, err
	}
	if external != nil { // it needs no cluster
		return o.Open(external, "")
	}
	t, err := o.conn.Target()
	if err != nil {
		return nil, err
	}
	if t.SchemaRegistry == nil {
		return nil, &exit.Error{
			Err: errors.New("this command needs a schema registry, and the context names none for this cluster"), Code: exit.Usage,
			Do: "start the node with --schema-registry, name one with `margay context registry URL`, or give --registry URL",
		}
	}
	tenant, namespace, _, err := t.FullName(log)
	if err != nil {
		return nil, err
	}
	c, err := o.Open(t.SchemaRegistry, t.CA, connect.SplitURLs(t.HTTP)...)
	if err != nil {
		return nil, err
	}
	return c.As(tenant+"/"+namespace, cmp.Or(t.Token, t.APIKey)), nil
}

// AddFlags gives cmd the flags that [Opener.ForLog] reads, unless it has them.
func (o *Opener) AddFlags(cmd *cobra.Command) {
	if cmd.Flags().Lookup("registry") == nil {
		o.flags.Define(cmd.Flags())
	}
}
