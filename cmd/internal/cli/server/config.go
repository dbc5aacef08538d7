// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/controlplane"
	"margay.dev/wire/control"
)

// configFlags are the configuration flags of `margay serve` and of the commands that inspect its
// configuration. They stay text here and are parsed with the other sources, so that all faults are
// reported at once.
type configFlags struct {
	file string
	set  []string
}

const maxFormatUsage = "highest format version to use, which keeps the way back to a release with that version open; 0 sets no limit"

// ownFlags are the settings common enough to have their own flag.
var ownFlags = []struct{ name, path, usage string }{
	{"data", "data", "data directory (default $XDG_DATA_HOME/margay)"},
	{"listen", "listen", "address for clients, UDP and TCP; port 0 takes a free one"},
	{"advertise", "advertise", "HOST or HOST:PORT that clients dial, if it differs from --listen"},
	{"http", "http", "address for probes, metrics and the REST API; port 0 takes a free one"},
	{"max-format", "max_format", maxFormatUsage},
	{"log-level", "log.level", "debug, info, warn or error"},
	{"log-format", "log.format", "text or json, on standard error"},
}

func (f *configFlags) define(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.file, "config", "", "configuration file (YAML)")
	flags.StringArrayVar(&f.set, "set", nil, "any setting, as KEY=VALUE with the file's key, such as limits.connections=100; may be repeated")
	for _, own := range ownFlags {
		flags.String(own.name, "", own.usage)
	}
	flags.Bool("kafka-dev", false, "serve Kafka clients at 127.0.0.1:9092 without TLS or login, and create topics on use")
	flags.Bool("schema-registry", false, "serve a schema registry with Confluent's REST API at port 8081; with --kafka-dev it needs no login")
	command.Complete(cmd, "log-level", "debug", "info", "warn", "error")
	command.Complete(cmd, "log-format", "text", "json")
}

// given returns the settings on the command line, in the order in which they apply.
func (f *configFlags) given(flags *pflag.FlagSet) ([]config.Flag, error) {
	var given []config.Flag
	add := func(name, path string) {
		if fl := flags.Lookup(name); fl != nil && fl.Changed {
			given = append(given, config.Flag{Name: "--" + name, Path: path, Value: fl.Value.String()})
		}
	}
	for _, own := range slices.Concat(ownFlags, brokerFlags) {
		add(own.name, own.path)
	}
	add("seeds", "cluster.seeds")
	add("peers", "cluster.peers")
	add("secret-file", "cluster.secret_file")
	add("kafka-dev", "kafka.dev")
	add("schema-registry", "schema_registry.enabled")
	for _, s := range f.set {
		path, value, ok := strings.Cut(s, "=")
		if !ok || path == "" {
			return nil, &exit.Error{
				Err: fmt.Errorf("--set %q: want KEY=VALUE", s), Code: exit.Usage, Do: "`margay config print` lists all keys",
			}
		}
		given = append(given, config.Flag{Name: "--set", Path: path, Value: value})
	}
	return given, nil
}

// configuration loads the command line, the environment and the file. A call of reload reads the
// file again.
func (a *app) configuration(cmd *cobra.Command, f *configFlags) (r *config.Result, reload func() (*config.Result, error), _ error) {
	given, err := f.given(cmd.Flags())
	if err != nil {
		return nil, nil, err
	}
	in := config.Input{File: f.file, Environ: a.Process.Environment(), Flags: given, Memory: config.CgroupMemory()}
	known := func(fl *pflag.Flag) { in.Others = append(in.Others, fl.Annotations[command.EnvAnnotation]...) }
	cmd.Root().PersistentFlags().VisitAll(known)
	cmd.Flags().VisitAll(known)
	in.Others = append(in.Others, command.EnvName("registry")) // client commands read it
	if r, err = config.Load(in); err != nil {
		return nil, nil, configFailure(err)
	}
	return r, func() (*config.Result, error) { return config.Load(in) }, nil
}

// loadOnce reads the configuration for a one-shot command, and returns its faults as an error.
func (a *app) loadOnce(cmd *cobra.Command, f *configFlags) (*config.Result, error) {
	r, _, err := a.configuration(cmd, f)
	if err != nil {
		return nil, err
	}
	if len(r.Unknown) > 0 {
		a.Warn("ignoring unknown environment variables: %s", strings.Join(r.Unknown, ", "))
	}
	return r, nil
}

func configFailure(err error) error {
	f := &exit.Error{Err: err, Code: exit.Usage, Do: "correct the configuration; `margay config print` lists all keys and their values"}
	if faults, ok := errors.AsType[config.FaultsError](err); ok {
		f.Details = faults
	}
	return f
}

func (a *app) configCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "config",
		Short: "Check or print a node's configuration",
		Long: `The configuration of ` + "`margay serve`" + ` comes from three sources, each overriding the one before:
a YAML file (--config or MARGAY_CONFIG), environment variables (MARGAY_ and the key in capitals,
such as MARGAY_LIMITS_CONNECTIONS), and flags. A node does not start if a key is unknown or
duplicated, or a value is invalid.`,
		Example: `  margay config check --config margay.yaml
  margay config print --config margay.yaml`,
	}, a.configCheckCommand(), a.configPrintCommand())
}

func (a *app) configCheckCommand() *cobra.Command {
	var f configFlags
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Report every error in a configuration; exit with code 2 if there are any",
		Example: `  margay config check --config margay.yaml
  margay config check --config margay.yaml --output json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := a.loadOnce(cmd, &f)
			if err != nil {
				return err
			}
			// A start refuses this limit with another exit code, so the loader accepts it.
			if err := controlplane.ValidateMaxFormat(control.Format(r.Config.MaxFormat)); err != nil {
				return exit.Misuse("%v", err)
			}
			said := 0
			for _, s := range r.Settings {
				if s.From != config.Default {
					said++
				}
			}
			document := map[string]any{"ok": true, "file": r.File, "settings": said, "ignored": append([]string{}, r.Unknown...)}
			text := fmt.Sprintf("the configuration is valid: %d settings are set, %d are at their defaults", said, len(r.Settings)-said)
			return a.PrintOutcome(document, "ok", text)
		},
	}
	f.define(cmd)
	return cmd
}

func (a *app) configPrintCommand() *cobra.Command {
	var f configFlags
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print every setting with its value and source",
		Long:  "Print the settings that `margay serve` would use with the same flags, environment and file.\nSecrets are hidden.",
		Example: `  margay config print
  margay config print --config margay.yaml --set session.idle=1m`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := a.loadOnce(cmd, &f)
			if err != nil {
				return err
			}
			return a.printSettings(r)
		},
	}
	f.define(cmd)
	return cmd
}

func (a *app) printSettings(r *config.Result) error {
	list := a.NewListing()
	for _, s := range r.Settings {
		from := s.From
		if s.Line > 0 {
			from += ":" + strconv.Itoa(s.Line)
		}
		if err := list.Add(s, s.Path+"="+s.Value, []string{s.Path, output.Show([]byte(s.Value)), from}); err != nil {
			return err
		}
	}
	return list.End("KEY", "VALUE", "FROM")
}
