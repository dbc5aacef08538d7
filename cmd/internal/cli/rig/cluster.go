// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/cmd/internal/supervisor"
	"margay.dev/wire/control"
)

const settingsUsage = "a setting for every broker, or with gateway.* for the gateway, as KEY=VALUE; may be repeated"

// localCluster implements the subcommands of `margay cluster`.
type localCluster struct {
	*app
	dir string
}

func (a *app) clusterCommand() *cobra.Command {
	c := &localCluster{app: a}
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Run a throwaway cluster on this machine and inject faults into it",
		Long: `Run a cluster of real processes on free loopback ports, for development and testing. The processes are
named b1, b2, ... for brokers, cp1, cp2, ... for control planes, gateway, postgres and standby. The name
leader:LOG/SHARD stands for the broker that leads a shard. No fault needs root.`,
		Example: "  margay cluster up\n  margay cluster kill b2",
		Args:    cobra.ArbitraryArgs,
		RunE:    command.Group,
	}
	cmd.PersistentFlags().StringVar(&c.dir, "dir", "", "directory for the cluster's data and logs (default $XDG_DATA_HOME/margay-cluster)")
	for _, verb := range []struct{ name, short string }{
		{"kill", "Kill processes abruptly, as in a crash"},
		{"stop", "Shut processes down gracefully"},
		{"start", "Restart processes on their data and ports"},
		{"freeze", "Suspend processes with SIGSTOP"},
		{"resume", "Resume frozen processes"},
		{"wipe", "Kill processes and delete their data"},
	} {
		cmd.AddCommand(c.command(verb.name+" NAME...", verb.short, cobra.MinimumNArgs(1), c.act, "b2", "b1 cp1"))
	}
	var oneWay bool
	partition := c.command("partition A B...", "Drop the traffic between A and each B; clients still reach both", cobra.MinimumNArgs(2),
		func(ctx context.Context, action string, names []string) error {
			if slices.Contains(names, local.Clients) {
				return &exit.Error{
					Err: errors.New("a partition separates only servers"), Code: exit.NotThere,
					Do: "to cut the clients off, use `margay cluster silence` on a cluster with --links",
				}
			}
			if oneWay {
				action = "drop"
			}
			return c.act(ctx, action, names)
		}, "b1 b2 b3 cp1", "b1 b2 --one-way")
	partition.Flags().BoolVar(&oneWay, "one-way", false, "drop only the traffic that A sends")
	supervise := c.command("supervise", "Supervise the processes of a cluster; used by up", cobra.NoArgs, nil, "< a.json", "< b.json")
	supervise.Hidden = true
	supervise.RunE = func(cmd *cobra.Command, _ []string) error {
		return supervisor.Background(cmd.Context(), a.Streams.In, a.Streams.Out)
	}
	cmd.AddCommand(c.linkCommands()...)
	cmd.AddCommand(c.faultCommands()...)
	cmd.AddCommand(c.upCommand(), a.chaosCommand(), a.sweepCommand(), partition, supervise,
		c.command("add", "Start one more broker and wait until it has registered", cobra.NoArgs, c.add, "", "--dir ./trial"),
		c.command("failover", "Promote the Postgres standby; the two servers exchange their names", cobra.NoArgs, c.act, "", "--dir ./trial"),
		c.command("heal", "Remove all partitions and other faults of the network, disks and clocks", cobra.NoArgs, c.act, "", "--dir ./trial"),
		c.command("status", "List the processes, partitions and links", cobra.NoArgs, c.act, "", "--output json"),
		c.command("down", "Stop the cluster and delete its data and context", cobra.NoArgs, c.down, "", "--dir ./trial"),
	)
	return cmd
}

// command returns a subcommand that resolves --dir and calls run with its own name and arguments.
func (c *localCluster) command(use, short string, args cobra.PositionalArgs, run func(context.Context, string, []string) error, examples ...string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: args}
	cmd.Example = command.Examples("cluster "+cmd.Name(), examples...)
	cmd.RunE = func(cmd *cobra.Command, names []string) (err error) {
		if c.dir == "" {
			if c.dir, err = contexts.ClusterDir(c.Process.Getenv); err != nil {
				return exit.Misuse("%w: use --dir", err)
			}
		}
		if c.dir, err = filepath.Abs(c.dir); err != nil {
			return err
		}
		return run(cmd.Context(), cmd.Name(), names)
	}
	return cmd
}

func (c *localCluster) upCommand() *cobra.Command {
	var cfg local.Config
	var kafkaDev, kafkaTLS bool
	var cmd *cobra.Command
	cmd = c.command("up", "Start a cluster in the background and wait until it is ready", cobra.NoArgs,
		func(ctx context.Context, _ string, _ []string) error {
			switch {
			case kafkaDev:
				cfg.Kafka = local.KafkaDev
			case kafkaTLS:
				cfg.Kafka = local.KafkaTLS
			case cmd.Flag("kafka-port").Changed:
				c.Warn("--kafka-port has no effect without --kafka-dev or --kafka-tls")
			}
			if !cfg.SchemaRegistry && cmd.Flag("schema-registry-port").Changed {
				c.Warn("--schema-registry-port has no effect without --schema-registry")
			}
			return c.up(ctx, cfg)
		},
		"", "--brokers 5 --control-planes 2 --store postgres")
	cmd.Long = `Start a new, empty cluster in the background and wait until it is ready. Its context is saved as
"cluster", and becomes the current one unless another is. Each process logs to DIR/NAME.log.`
	flags := cmd.Flags()
	flags.IntVar(&cfg.Brokers, "brokers", 3, "number of brokers")
	flags.IntVar(&cfg.ControlPlanes, "control-planes", 1, "number of control plane instances; more than one need Postgres")
	flags.StringVar(&cfg.Store, "store", "", "embedded (the default), postgres for a throwaway server from the installed binaries, or joined for nodes that replicate the catalog")
	flags.StringVar(&cfg.PostgresURL, "postgres", "", "URL of an empty Postgres database to use instead of a throwaway server")
	flags.BoolVar(&cfg.Standby, "standby", false, "give the throwaway Postgres a synchronous standby")
	flags.BoolVar(&cfg.Links, "links", false, "pass all traffic through emulated links, for link, silence and slow-lookups; needs Linux")
	flags.StringArrayVar(&cfg.Settings, "set", nil, settingsUsage)
	flags.StringVar(&cfg.HealAfter, "heal-after", "", "time that a broker may be down or full before its replicas are rebuilt, or off")
	flags.StringVar(&cfg.RebalanceAfter, "rebalance-after", "", "time that all brokers must be up before an automatic rebalance, or off")
	flags.BoolVar(&kafkaDev, "kafka-dev", false, "serve Kafka clients on loopback without TLS or login, and create topics on use")
	flags.BoolVar(&kafkaTLS, "kafka-tls", false, "serve Kafka clients on loopback with TLS and API keys, as in production")
	cmd.MarkFlagsMutuallyExclusive("kafka-dev", "kafka-tls")
	flags.IntVar(&cfg.KafkaPort, "kafka-port", 9092, "with --kafka-dev or --kafka-tls, the port of b1; b2 takes the next, and so on. 0 takes free ports")
	flags.BoolVar(&cfg.SchemaRegistry, "schema-registry", false, "serve a schema registry on each broker; with --kafka-dev it needs no login")
	flags.IntVar(&cfg.SchemaRegistryPort, "schema-registry-port", 8081, "with --schema-registry, the port of b1; b2 takes the next, and so on. 0 takes free ports")
	command.Complete(cmd, "store", local.Embedded, local.Postgres, local.Joined)
	return cmd
}

func (c *localCluster) contextFile() string { return filepath.Join(c.dir, "context.yaml") }

func (c *localCluster) up(ctx context.Context, cfg local.Config) error {
	cfg.Binary, cfg.Dir, cfg.Gateway = c.Process.Executable, c.dir, true
	if cfg.Brokers == 0 || cfg.ControlPlanes == 0 {
		return exit.Misuse("--brokers and --control-planes must be at least 1")
	}
	if err := cfg.Validate(); err != nil {
		return exit.Misuse("%w", err)
	}
	if _, err := supervisor.Do(ctx, c.dir, "status"); err != nil { // no cluster, or one that died
		if err := c.forgetContext(); err != nil {
			return err
		}
	}
	if err := supervisor.Spawn(ctx, cfg); err != nil {
		return err
	}
	cc, err := control.LoadContext(c.contextFile())
	if err != nil {
		return err
	}
	_, use := c.Conn.SaveLocal(cc, c.Conn.Identify(cc), c.contextFile())
	if err := c.act(ctx, "status", nil); err != nil || c.Format() != output.Text {
		return err
	}
	return c.Line("The cluster is ready, with data and logs in %s. Try: %s status%s", c.dir, c.Process.Self(), use)
}

// editContext calls edit with the cluster's context if the user has a saved copy of it.
func (c *localCluster) editContext(edit func(store contexts.Store, own, saved *control.Context) error) error {
	own, ownErr := control.LoadContext(c.contextFile())
	store, storeErr := contexts.Locate(c.Process.Getenv)
	if errors.Join(ownErr, storeErr) == nil && own.Name == "cluster" {
		// A rotation replaces the saved CA, but not the key.
		if saved, err := store.Load(own.Name); err == nil && (saved.CA == own.CA || saved.APIKey == own.APIKey) {
			return edit(store, own, saved)
		}
	}
	return nil
}

func (c *localCluster) forgetContext() error {
	return c.editContext(func(store contexts.Store, own, _ *control.Context) error { return store.Delete(own.Name) })
}

// add also makes the new broker a seed, so that the context works after the first brokers are gone.
func (c *localCluster) add(ctx context.Context, action string, _ []string) error {
	return errors.Join(c.act(ctx, action, nil), c.editContext(func(store contexts.Store, own, saved *control.Context) error {
		saved.Addresses = own.Addresses
		return store.Save(saved)
	}))
}

func (c *localCluster) down(ctx context.Context, _ string, _ []string) error {
	forgetErr := c.forgetContext()
	found, err := supervisor.Down(ctx, c.dir)
	switch err = errors.Join(forgetErr, err); {
	case err != nil:
		return fmt.Errorf("stop the cluster: %w", err)
	case c.Format() == output.JSON:
		return c.JSON(map[string]any{"dir": c.dir, "removed": found})
	case c.Format() == output.Raw:
		return nil
	case !found:
		return c.Line("there is no cluster in %s", c.dir)
	}
	return c.Line("the cluster is down and its data is deleted")
}

// act performs an action and prints the named processes, or all if none is named.
func (c *localCluster) act(ctx context.Context, action string, names []string) error {
	return c.send(ctx, supervisor.Request{Action: action, Names: names}, names)
}

// send is act for a request with parameters. The names to print are the request's, or none.
func (c *localCluster) send(ctx context.Context, req supervisor.Request, names []string) error {
	var err error
	if req.Names, err = c.resolveLeaders(ctx, req.Names); err != nil {
		return err
	}
	if len(names) > 0 {
		names = req.Names
	}
	processes, err := supervisor.Send(ctx, c.dir, req)
	var rows [][]string
	for _, p := range processes {
		switch {
		case len(names) > 0 && !slices.Contains(names, p.Name):
		case c.Format() == output.JSON:
			err = errors.Join(err, c.JSON(p))
		case c.Format() == output.Raw:
			err = errors.Join(err, c.Raw([]byte(p.Name)))
		default:
			row := []string{p.Name, p.State, "-", p.Address}
			if p.Name == local.Gateway {
				row[3] = p.HTTP
			}
			if p.PID != 0 {
				row[2] = strconv.Itoa(p.PID)
			}
			if p.Kafka != "" {
				row = append(row, "Kafka at "+p.Kafka)
			}
			if p.SchemaRegistry != "" {
				row = append(row, "schemas at "+p.SchemaRegistry)
			}
			if len(p.DropsTo) > 0 {
				row = append(row, "cannot send to "+strings.Join(p.DropsTo, ", "))
			}
			rows = append(rows, append(row, linkNotes(p)...))
		}
	}
	if len(rows) == 0 {
		return err
	}
	return c.Table([]string{"NAME", "STATE", "PID", "ADDRESS"}, rows)
}
