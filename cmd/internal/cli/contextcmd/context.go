// SPDX-License-Identifier: Apache-2.0

// Package contextcmd implements `margay context`, which manages the saved addresses and credentials
// of clusters. Package contexts stores them.
package contextcmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func (a *app) contextCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "context",
		Short: "Choose the cluster that commands connect to",
		Long: `A context holds a cluster's addresses and your credentials for it. It is stored in
$XDG_CONFIG_HOME/margay/contexts/NAME.yaml, readable only by its owner.
Running ` + "`margay serve`" + ` writes one named local.`,
		Example: `  margay context list
  margay context use local`,
	}, a.contextListCommand(), a.contextUseCommand(), a.contextShowCommand(),
		a.contextAddCommand(), a.contextExportCommand(), a.contextRegistryCommand(), a.contextDeleteCommand())
}

// contextView is a context without its secret.
type contextView struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"`
	Path      string   `json:"path,omitempty"`
	Addresses []string `json:"addresses"`
	HTTP      string   `json:"http,omitempty"`
	Tenant    string   `json:"tenant"`
	Namespace string   `json:"namespace"`
	CA        bool     `json:"ca"`
	APIKey    bool     `json:"api_key"`

	SchemaRegistry string `json:"schema_registry,omitempty"` // its URLs, without a login
}

func viewContext(c *control.Context, path string, current bool) contextView {
	v := contextView{
		Name: c.Name, Current: current, Path: path, Addresses: c.Addresses, HTTP: c.HTTP,
		Tenant: c.Tenant, Namespace: c.Namespace, CA: c.CA != "", APIKey: c.APIKey != "",
	}
	if r := registries.WithoutLogin(c.SchemaRegistry); r != nil {
		v.SchemaRegistry = r.URL
	}
	return v
}

func (a *app) contextStore() (contexts.Store, error) {
	store, err := contexts.Locate(a.Process.Getenv)
	if err != nil {
		return store, exit.Misuse("%w", err)
	}
	return store, nil
}

func (a *app) contextListCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List contexts; * marks the current one",
		Example: `  margay context list
  margay context list --output json`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			store, err := a.contextStore()
			if err != nil {
				return err
			}
			names, err := store.List()
			if err != nil {
				return err
			}
			current, err := store.Current()
			if err != nil {
				return err
			}
			list := a.NewListing()
			for _, name := range names {
				c, err := store.Load(name)
				if err != nil {
					a.Warn("context %s: %v", name, err) // one broken file must not hide the others
					continue
				}
				mark := " "
				if name == current {
					mark = "*"
				}
				row := []string{mark, name, strings.Join(c.Addresses, ","), c.HTTP}
				if err := list.Add(viewContext(c, store.Path(name), name == current), name, row); err != nil {
					return err
				}
			}
			if len(names) == 0 {
				a.Note("no contexts yet: `margay serve` writes one")
			}
			return list.End("", "NAME", "BROKERS", "CONTROL PLANE")
		},
	}
}

func (a *app) contextUseCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "use NAME",
		Short: "Make a context the current one",
		Example: `  margay context use local
  margay context use staging`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.completeContexts,
		Annotations:       command.Writes(),
		RunE: func(_ *cobra.Command, args []string) error {
			store, err := a.contextStore()
			if err != nil {
				return err
			}
			if err := store.Use(args[0]); err != nil {
				return a.Conn.ContextError(args[0], err)
			}
			a.Note("the current context is now %s", args[0])
			return nil
		},
	}
}

func (a *app) contextShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show [NAME]",
		Short: "Show a context (default: the one in use) without its secret",
		Example: `  margay context show
  margay context show local --output json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: a.completeContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 1 {
				a.Global.Context = args[0]
			}
			c, err := a.Conn.ChosenContext()
			if err != nil {
				return err
			}
			if c == nil {
				return &exit.Error{
					Err: errors.New("no context is current"), Code: exit.NotThere,
					Do: "start a node with `margay serve`, or choose one with `margay context use NAME`",
				}
			}
			path, current := a.Global.Context, false
			if store, err := contexts.Locate(a.Process.Getenv); err == nil && !strings.HasSuffix(path, ".yaml") {
				name, err := store.Current()
				path, current = store.Path(c.Name), err == nil && name == c.Name
			}
			return a.printContext(viewContext(c, path, current))
		},
	}
}

func (a *app) printContext(v contextView) error {
	if a.Format() != output.Text {
		return a.PrintOutcome(v, v.Name, "")
	}
	set := func(b bool, yes string) string {
		if b {
			return yes
		}
		return "none"
	}
	rows := [][]string{
		{"name", v.Name},
		{"file", v.Path},
		{"brokers", strings.Join(v.Addresses, ", ")},
		{"control plane", v.HTTP},
		{"tenant", v.Tenant},
		{"namespace", v.Namespace},
		{"CA", set(v.CA, "its own")},
		{"API key", set(v.APIKey, "set (not shown)")},
	}
	if v.SchemaRegistry != "" {
		rows = append(rows, []string{"schema registry", v.SchemaRegistry})
	}
	return a.Table(nil, rows)
}

func (a *app) contextAddCommand() *cobra.Command {
	var use bool
	cmd := &cobra.Command{
		Use:   "add NAME FILE",
		Short: "Add a context from a file, such as another node's DATA/context.yaml",
		Long:  "Add a context from a file, or from standard input if FILE is -. It replaces a context of that name.",
		Example: `  margay context add dev ./dev.yaml
  margay context add local /var/lib/margay/context.yaml
  margay context add dev - --use < dev.yaml`,
		Args:        cobra.ExactArgs(2),
		Annotations: command.Writes(),
		RunE: func(_ *cobra.Command, args []string) error {
			store, err := a.contextStore()
			if err != nil {
				return err
			}
			c, err := a.readContext(args[1])
			if err != nil {
				return err
			}
			if !control.ValidName(args[0]) {
				return exit.Misuse("context %q: want a name of %s", args[0], control.NameRule)
			}
			c.Name = args[0]
			if err := store.Save(c); err != nil {
				return err
			}
			if !use {
				a.Note("added; use it with --context %s or `margay context use %s`", args[0], args[0])
				return nil
			}
			if err := store.Use(c.Name); err != nil {
				return err
			}
			a.Note("added; the current context is now %s", c.Name)
			return nil
		},
	}
	cmd.Flags().BoolVar(&use, "use", false, "also make it the current context")
	return cmd
}

func (a *app) readContext(file string) (*control.Context, error) {
	if file != "-" {
		return control.LoadContext(file)
	}
	c, err := control.ReadContext(a.Streams.In, "from standard input")
	if err != nil {
		return nil, &exit.Error{Err: err, Code: exit.Usage, Data: "no context was changed", Do: "check the command that was to print the context"}
	}
	return c, nil
}

func (a *app) contextDeleteCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "delete NAME",
		Aliases: []string{"rm"},
		Short:   "Delete a context; its cluster is not affected",
		Example: `  margay context delete old
  margay context rm old`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.completeContexts,
		Annotations:       command.Writes(),
		RunE: func(_ *cobra.Command, args []string) error {
			store, err := a.contextStore()
			if err != nil {
				return err
			}
			return a.Conn.ContextError(args[0], store.Delete(args[0]))
		},
	}
}

func (a *app) completeContexts(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	store, err := contexts.Locate(a.Process.Getenv)
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	names, err := store.List()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

type app struct {
	*family.Base
	registries *registries.Opener
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, registries *registries.Opener) []*cobra.Command {
	a := &app{Base: base, registries: registries}
	return []*cobra.Command{a.contextCommand()}
}

func (a *app) contextRegistryCommand() *cobra.Command {
	var flags registries.Flags
	var builtin, remove bool
	cmd := &cobra.Command{
		Use:   "registry URL|--remove",
		Short: "Name the schema registry of the context in use",
		Long: `Name the registry that --decode, --schema and 'margay schema' use. The contexts of 'margay serve' and
'margay cluster up' already have that of --schema-registry. Several URLs, separated by commas, are
tried in turn.

With --builtin, the URLs are those of the cluster's own brokers, which get the context's API key. Any
other registry never gets it.

` + registries.LoginHelp,
		Example: command.Examples("context registry", "https://b1:8081,https://b2:8081 --builtin",
			"https://reader@registry.example.com --password-file ./password", "--remove"),
		Args: cobra.MaximumNArgs(1), Annotations: command.Writes(),
	}
	cmd.Flags().BoolVar(&builtin, "builtin", false, "the registry is the cluster's own")
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the context's registry")
	cmd.Flags().StringVar(&flags.CAFile, "registry-ca", "", "file of an external registry's CA certificates (default: the system's)")
	passwordFile := registries.AddPasswordFileFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		external := flags.CAFile != "" || *passwordFile != ""
		switch {
		case remove == (len(args) == 1):
			return exit.Misuse("give either URL or --remove")
		case external && (remove || builtin), remove && builtin:
			return exit.Misuse("--builtin and --remove exclude each other, --registry-ca and --password-file")
		case remove:
			return a.Conn.SetRegistry(nil)
		}
		flags.URL = args[0]
		r, err := a.registries.External(flags, *passwordFile)
		if err != nil {
			return err
		}
		r.Builtin, r.Chosen = builtin, true
		c, err := a.registries.Open(r, "") // it checks the URLs and the CA
		if err != nil {
			return err
		}
		c.Close()
		return a.Conn.SetRegistry(r)
	}
	return cmd
}
