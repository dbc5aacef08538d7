// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/exit"
)

const (
	envPrefix      = "MARGAY_"
	EnvAnnotation  = "margay_env"
	defaultTimeout = 5 * time.Second
)

// Define defines the flags that every command has.
func (g *Globals) Define(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.VarP(&g.Output, "output", "o", "output format")
	flags.StringVar(&g.Context, "context", "", "context to use: a name, or the path of a context file")
	flags.StringVar(&g.Address, "address", "", "broker to use instead of the context's, such as margay://127.0.0.1:7420, or margay+tls://127.0.0.1:7420 over TCP")
	flags.StringVar(&g.Token, "token", "", "token to use instead of the context's API key")
	flags.StringVar(&g.Ca, "ca", "", "file of the CA certificates to trust instead of the context's")
	g.Timeout = defaultTimeout
	flags.Var((*Duration)(&g.Timeout), "timeout", "time allowed for connecting, and for each response")
	FromEnvironment(flags, "output", "context", "address", "token", "ca", "timeout")
	Complete(root, "output", "text", "json", "raw")
}

// AllowMoreTime raises the default of --timeout, for a request whose server waits for many others.
func (g *Globals) AllowMoreTime(cmd *cobra.Command) {
	if !cmd.Flags().Changed("timeout") {
		g.Timeout = time.Minute
	}
}

// FromEnvironment lets MARGAY_<NAME> stand in for a flag that is not given. It is opt-in: a flag such
// as --key must not change because something of that name is in the environment.
func FromEnvironment(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		if err := flags.SetAnnotation(name, EnvAnnotation, []string{EnvName(name)}); err != nil {
			panic(err) // the flag is not defined: a mistake of this package, found by any test
		}
	}
}

// EnvName returns the environment variable that stands in for a flag.
func EnvName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// ReadEnvironment sets the flags that were not given from the environment. An empty variable counts as
// not set, as shells cannot easily unset one for a single command.
func (p *Process) ReadEnvironment(cmd *cobra.Command) error {
	var bad error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		names := f.Annotations[EnvAnnotation]
		if bad != nil || f.Changed || len(names) == 0 {
			return
		}
		value := p.Getenv(names[0])
		if value == "" {
			return
		}
		if err := f.Value.Set(value); err != nil {
			bad = exit.Misuse("%s=%q: %w", names[0], value, err)
		}
		f.Changed = true // counts as set by the user
	})
	return bad
}

// Complete offers a flag's fixed values to the shell, and accepts them in any case.
func Complete(cmd *cobra.Command, flag string, values ...string) {
	err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	if err != nil {
		panic(err) // as in fromEnvironment
	}
	f := cmd.Flag(flag)
	f.Value = keyword{f.Value, values}
	if f.DefValue == "[]" {
		f.DefValue = "" // pflag no longer recognizes the empty list, and would print it
	}
}
