// SPDX-License-Identifier: Apache-2.0

// Package registries opens the schema registry that a command uses: the context's, or an external
// one that flags name. It also implements --schema and --key-schema, which encode JSON. They register
// nothing, so that a typo creates no version.
package registries

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/userinput"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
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

// CheckSubject refuses the names that would lead to another route. An empty one, as from an unset variable,
// would change the settings of all subjects.
func CheckSubject(subject string) error {
	if strings.TrimSpace(subject) == "" || subject == "." || subject == ".." {
		return exit.Misuse("subject %q: want a name such as orders-value", subject)
	}
	return nil
}

// AboutSubject adds the subject, if any, and advice to a registry's error. It passes nil through.
func AboutSubject(subject string, err error) error {
	if _, advised := errors.AsType[*exit.Error](err); err == nil || advised {
		return err
	}
	f := &exit.Error{Err: err}
	if subject != "" {
		f.Err = fmt.Errorf("subject %s: %w", subject, err)
	}
	switch code.From(err).Code {
	case code.NotFound:
		f.Do = "`margay schema list` lists the subjects, and `margay schema register` adds a schema"
	case code.Conflict:
		f.Do = "change the schema, or the subject's level with `margay schema config`"
	case code.Unavailable, code.Unsupported:
		f.Do = "check that the registry runs at that URL with a trusted certificate; `margay context show` has the context's, " +
			"and `margay context registry` can name several"
	case code.Unauthenticated:
		f.Do = "check the API key and the namespace, or an external registry's user and password"
	case code.BadRequest:
		f.Do = "correct that, and run the command again"
	default: // the code's own remedy applies
	}
	return f
}

// LoginHelp is the part of a command's help that explains the login to an external registry.
const LoginHelp = `A login goes in the URL, as in https://USER:PASSWORD@HOST. To keep the password off the command line,
write https://USER@HOST and give --password-file.`

// AddPasswordFileFlag defines --password-file, for [Opener.External].
func AddPasswordFileFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("password-file", "", "file with the password of the URL's user")
}

// External returns the registry at f.URL, with the password from a file if one is named.
func (o *Opener) External(f Flags, passwordFile string) (*control.SchemaRegistry, error) {
	if f.URL == "" {
		return nil, exit.Misuse("the registry's URL is empty")
	}
	home := o.getenv("HOME")
	if passwordFile == "" {
		return f.Registry(home, nil)
	}
	password, err := userinput.ReadText(userinput.ExpandHome(passwordFile, home))
	if err != nil {
		return nil, exit.Misuse("--password-file: %w", err)
	}
	addresses := strings.Split(f.URL, ",")
	for i, address := range addresses {
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil || u.User.Username() == "" {
			return nil, exit.Misuse("--password-file requires a URL with a user, as in https://USER@HOST")
		}
		u.User = url.UserPassword(u.User.Username(), strings.TrimRight(string(password), "\r\n"))
		addresses[i] = strings.ReplaceAll(u.String(), ",", "%2C")
	}
	f.URL = strings.Join(addresses, ",")
	return f.Registry(home, nil)
}

// WithoutLogin returns a registry that others may see, or nil if r is nil or invalid.
func WithoutLogin(r *control.SchemaRegistry) *control.SchemaRegistry {
	if r == nil {
		return nil
	}
	c, err := rest.New(rest.Config{URL: r.URL})
	if err != nil {
		return nil
	}
	public := *r
	public.URL = c.String()
	return &public
}
