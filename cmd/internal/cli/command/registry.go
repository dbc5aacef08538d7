// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"errors"

	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/arg"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/schemas/rest"
	"margay.dev/wire/control"
)

// RegistryFlags name an external schema registry, which replaces the context's.
type RegistryFlags struct {
	URL, CAFile string
}

// Define adds the flags.
func (f *RegistryFlags) Define(flags *pflag.FlagSet) {
	flags.StringVar(&f.URL, "registry", "", "external schema registry to use instead of the context's, as http(s)://[USER:PASSWORD@]HOST:PORT; also MARGAY_REGISTRY")
	flags.StringVar(&f.CAFile, "registry-ca", "", "file of the CA certificates of --registry (default: the system's)")
	FromEnvironment(flags, "registry")
}

// Registry returns the registry that the flags name, or else fallback, which may be nil.
func (f *RegistryFlags) Registry(home string, fallback *control.SchemaRegistry) (*control.SchemaRegistry, error) {
	if f.URL == "" {
		if f.CAFile != "" {
			return nil, exit.Misuse("a CA for the schema registry needs that registry's URL")
		}
		return fallback, nil
	}
	r := &control.SchemaRegistry{URL: f.URL}
	if f.CAFile != "" {
		pem, err := identity.ReadPEM(arg.Path(f.CAFile, home))
		if err != nil {
			return nil, exit.Misuse("the schema registry's CA: %w", err)
		}
		r.CA = string(pem)
	}
	return r, nil
}

// OpenRegistry returns a client of r. clusterCA and the URLs of the cluster's nodes apply if r is built in. The
// caller closes the client.
func (a *App) OpenRegistry(r *control.SchemaRegistry, clusterCA string, nodes ...string) (*rest.Client, error) {
	cfg := rest.Config{URL: r.URL, Builtin: r.Builtin, CA: []byte(r.CA), Timeout: a.Global.Timeout}
	if r.Builtin {
		cfg.CA, cfg.Nodes = []byte(clusterCA), nodes
	}
	c, err := rest.New(cfg)
	if err != nil {
		return nil, exit.Misuse("%s", Message(err))
	}
	return c, nil
}

// Registry returns a client of the schema registry for a log's namespace. The log is named as the user typed
// it, and need not exist. The caller closes the client.
func (a *App) Registry(f *RegistryFlags, log string) (*rest.Client, error) {
	external, err := f.Registry(a.Getenv("HOME"), nil)
	if err != nil {
		return nil, err
	}
	if external != nil { // it needs no cluster
		return a.OpenRegistry(external, "")
	}
	t, err := a.Target()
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
	c, err := a.OpenRegistry(t.SchemaRegistry, t.CA, splitURLs(t.HTTP)...)
	if err != nil {
		return nil, err
	}
	return c.As(tenant+"/"+namespace, cmp.Or(t.Token, t.APIKey)), nil
}

// KeepRegistry gives c, which a node has built, the registry that a user has set in the context that c
// replaces.
func KeepRegistry(c, old *control.Context) {
	if r := old.SchemaRegistry; r != nil && r.Chosen && sharesCA(old, c) {
		c.SchemaRegistry = r
	}
}

// SetRegistry replaces the registry of the context in use. A nil r removes it.
func (a *App) SetRegistry(r *control.SchemaRegistry) error {
	c, err := a.ChosenContext()
	if err != nil {
		return err
	}
	if c == nil {
		return &exit.Error{Err: errors.New("no context is current"), Code: exit.NotThere, Do: "choose one with `margay context use NAME` or --context"}
	}
	c.SchemaRegistry = r
	if isContextFile(a.Global.Context) {
		return control.SaveContext(a.Global.Context, c)
	}
	store, err := contexts.Locate(a.Getenv)
	if err != nil {
		return err
	}
	return store.Save(c)
}
