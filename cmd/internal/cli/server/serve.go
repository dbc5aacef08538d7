// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/controlplane"
	"margay.dev/controlplane/catalog"
	"margay.dev/node"
	"margay.dev/node/faults"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// localContext is the name under which a user's commands find the node.
const localContext = "local"

// serverHelp applies to both serve and broker.
const serverHelp = `Settings come from a YAML file (--config or MARGAY_CONFIG), then the environment (MARGAY_LOG_LEVEL for
log.level), then flags; later sources win. See ` + "`margay config --help`" + `.

SIGTERM or SIGINT shuts the process down, within shutdown.timeout. Subscribers
receive their resume positions. A second signal ends it at once. Acknowledged writes survive in both
cases. SIGHUP reloads the configuration and certificates.

Exit codes:
  0  shut down by a signal
  1  failed while running, or did not stop in time
  2  invalid flags, environment or configuration file; nothing was changed
  4  refused to start: an address is in use, a certificate is unusable, or the data directory is in
     use, inaccessible, damaged, another node's or written by a newer release`

func (a *app) serveCommand() *cobra.Command {
	var f configFlags
	var join joinFlags
	var faults string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node: a broker and a control plane in one process",
		Long: `Run a single node on a data directory. In a new directory it creates a CA, signing keys and an API
key. It writes its address and credentials to DATA/context.yaml and to
$XDG_CONFIG_HOME/margay/contexts/local.yaml, which becomes the current context unless another is.
Only their owner can read these files.

With an invitation in MARGAY_JOIN or --join-file, a node with an empty data directory joins the cluster
of the node that invited it. Unless --listen is given, it listens on all interfaces, and advertises the
address by which it reached that node. The same command restarts it, with or without the token.

With --peers and --secret-file, nodes with the same command line form a cluster, and need no
invitation. A node with an empty directory joins any peer that is a member, and replaces its earlier
self. A new cluster is founded only once every peer has started and reports that it is empty.

` + serverHelp,
		Example: `  margay serve
  margay serve --config margay.yaml --data ./data
  margay serve --join-file ./token
  margay serve --name a --peers a.example,b.example,c.example --secret-file ./secret`,
		Args:        refuseArguments,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, load, err := a.configuration(cmd, &f)
			if err != nil {
				return err
			}
			if len(r.Config.Cluster.ControlPlanes) > 0 {
				return exit.Misuse("cluster.controlplanes is set, but serve runs a single node: use `margay broker`")
			}
			m, err := a.membership(r, &join)
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), newServing(a, r, load), m, faults, a.announce)
		},
	}
	f.define(cmd)
	join.define(cmd)
	cmd.Flags().StringVar(&faults, "faults", "", "fault table of a local cluster")
	cmd.Flag("faults").Hidden = true
	return cmd
}

// runNode runs a node until ctx ends. m is nil for a cluster's broker.
func (a *app) runNode(ctx context.Context, s *serving, m *node.Membership, faultTable string, announce func(info node.Info, data string) error) (err error) {
	if err := faults.InstallResolver(faultTable); err != nil {
		return err
	}
	r := s.started
	if len(r.Unknown) > 0 {
		s.log.Warn("ignoring unknown environment variables", "variables", r.Unknown)
	}
	warnOfUnused(s.log, r)
	hangup, release := a.hangups()
	defer release()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	openShards := make(chan int, 1)
	cfg := node.Config{
		Logger: s.log, Level: &s.level, Version: a.Process.Build().Version,
		Stopping: func(shards int) { openShards <- shards },
		Ready: func(info node.Info) {
			s.setReady(info)
			if err := announce(info, r.Config.Data); err != nil {
				cancel(err)
			}
		},
	}
	r.Config.Apply(&cfg)
	registry := registries.Flags{URL: r.Config.Gateway.Registry, CAFile: r.Config.Gateway.RegistryCA}
	external, err := registry.Registry(a.Process.Getenv("HOME"), nil)
	if err != nil {
		return err
	}
	cfg.Frontend = embeddedGateway(r.Config, external, s.log)
	defer a.fitRuntime(cfg.MemoryLimit)()
	ended := make(chan error, 1)
	if cfg.Cluster != nil {
		cfg.Cluster.Faults = faultTable
	} else {
		cfg.Membership, m.Faults = m, faultTable
		m.Changed = func(info node.Info) {
			s.setReady(info)
			if _, _, _, err := a.saveContexts(info, r.Config.Data); err != nil {
				s.log.Warn("cannot update the context", "error", err)
			}
		}
	}
	go func() { ended <- node.Run(ctx, cfg) }()
	for running := true; running; {
		select {
		case err = <-ended:
			running = false
		case <-hangup:
			s.reload()
		case <-ctx.Done():
			s.log.Info("stopping")
			err = awaitStop(ended, openShards, r.Config.StopWithin)
			running = false
		}
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, ctx.Err()) {
		return errors.Join(cause, err)
	}
	if errors.Is(err, context.Canceled) {
		err = nil // the requested stop, not a failure
	}
	return startFailure(err, r.Config.Data)
}

// warnOfUnused reports the settings that belong to another kind of process. They are not errors,
// because several processes may share a file or an environment.
func warnOfUnused(log *slog.Logger, r *config.Result) {
	warn := func(message string, prefixes ...string) {
		var keys []string
		for _, s := range r.Settings {
			if s.From != config.Default && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s.Path, p) }) {
				keys = append(keys, s.Path)
			}
		}
		if len(keys) > 0 {
			log.Warn(message, "keys", keys)
		}
	}
	if len(r.Config.Cluster.ControlPlanes) == 0 {
		warn("ignoring settings that apply only to `margay broker`", "cluster.certs")
		return
	}
	warn("ignoring gateway settings, because a broker has no gateway; use the flags of `margay gateway`", "gateway.")
	warn("ignoring settings of joined nodes; use the flags of `margay controlplane`",
		"cluster.control_", "cluster.heal_after", "cluster.rebalance_after", "cluster.max_moves", "cluster.max_fill", "cluster.leader_rack",
		"cluster.seeds", "cluster.peers", "cluster.secret_file")
}

// fitRuntime tunes the garbage collector to a memory limit in bytes, or to none if that is 0.
func (a *app) fitRuntime(limit int64) (undo func()) {
	before := debug.SetMemoryLimit(-1)
	if limit > 0 && a.Process.Getenv("GOMEMLIMIT") == "" {
		// The rest is for the executable, the kernel's buffers and allocation during a collection.
		debug.SetMemoryLimit(limit / 4 * 3)
	}
	var ballast []byte
	if limit == 0 || limit >= 32*ballastBytes { // the ballast counts towards the limit
		ballast = a.ballast()
	}
	return func() {
		runtime.KeepAlive(ballast)
		debug.SetMemoryLimit(before)
	}
}

// ballastBytes of address space count as live for the garbage collector.
const ballastBytes = 32 << 20

// ballast keeps the collector from running every few megabytes. A node has a small live heap and
// mostly allocates publish payloads, which hold no pointers. At 100 MB/s the collector would start
// twenty times a second, which cost a quarter of the throughput. The ballast is never touched, so
// it uses no physical memory, but it lets garbage, and so a busy node's memory, grow by its size.
// Setting GOGC or GOMEMLIMIT disables it.
func (a *app) ballast() []byte {
	if a.Process.Getenv("GOGC") != "" || a.Process.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, ballastBytes)
}

// awaitStop returns the node's result, or an error once the limit has passed. The limit depends on the
// number of open shards, which a node that is still starting does not report.
func awaitStop(ended <-chan error, openShards <-chan int, limit func(shards int) time.Duration) error {
	began, within := time.Now(), limit(-1)
	for {
		select {
		case err := <-ended:
			return err
		case shards := <-openShards:
			within = limit(shards)
		case <-time.After(within - time.Since(began)):
			return &exit.Error{
				Err:  fmt.Errorf("the node did not stop within %v; exiting now", within),
				Code: exit.Unknown,
				Data: "acknowledged writes are on disk; the next start recovers them",
				Do:   "check the disk and the machine's load; if they are only slow, raise shutdown.timeout",
			}
		}
	}
}

const writesAreKept = "acknowledged writes are on disk; the next start recovers them"

// startFailure names the ordinary reasons for which a node does not start, each with its remedy.
func startFailure(err error, data string) error {
	refuse := func(do string) error {
		return &exit.Error{Err: err, Code: exit.Refused, Data: "the node did not start; its data was not changed", Do: do}
	}
	// These may also end a running node. Its exit code asks a supervisor to start it again.
	ended := func(c code.Code, data, do string) error {
		return &exit.Error{Err: code.New(c, "%w", err), Code: exit.Unknown, Data: data, Do: do}
	}
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*exit.Error)): // it has its own remedy
		return err
	case errors.Is(err, host.ErrRolledBack):
		return ended(code.Conflict, "this broker's copies no longer count; the other replicas are unaffected",
			"start the broker again: it moves its copies to lost/ and rebuilds them from the other replicas")
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ended(code.StorageFull, writesAreKept, "free or add space, and start it again")
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return ended(code.TooMany, writesAreKept, "raise the limit of open files (`ulimit -n`), and start it again")
	case errors.Is(err, syscall.EADDRINUSE):
		return refuse("stop the process that uses the port, or choose other ports with --listen, --http, --peer-listen, kafka.listen or schema_registry.listen")
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return refuse("listen on an address of this machine or on 0.0.0.0, and give the public address with --advertise")
	case errors.Is(err, node.ErrEmpty):
		return refuse("mount the node's volume at " + data + "; to create a new cluster, start it once without --no-create")
	case errors.Is(err, node.ErrSecret):
		return refuse("give this user a readable copy of the peers' secret, and name it with --secret-file")
	case errors.Is(err, node.ErrJoin) && errors.Is(err, control.ErrEarlierFormat):
		return refuse("upgrade the cluster, and run this command again")
	case errors.Is(err, node.ErrJoin):
		return &exit.Error{
			Err: err, Code: exit.Refused, Data: "the node did not start",
			Do: "if this node has joined before, check that its volume is mounted at " + data + "; otherwise correct that, and run the command again",
		}
	case errors.Is(err, node.ErrRejoin):
		return &exit.Error{
			Err: err, Code: exit.Refused, Data: "the node is not running; its records are unchanged",
			Do: "move " + data + " away, and start the node with --peers or a token from `margay node invite`; keep that directory until `margay status` is healthy",
		}
	case errors.Is(err, node.ErrRejected):
		return &exit.Error{
			Err: err, Code: exit.Refused, Data: "the broker is not running; its records are unchanged",
			Do: "follow the error's advice; for `margay broker`, also check that --certs and --controlplane belong to the same cluster, " +
				"and that no other broker has this --name",
		}
	case errors.Is(err, node.ErrCertificate):
		return refuse("check --advertise and the files of the tls and kafka settings; `margay cert --host HOST NAME` issues a broker's certificate")
	case errors.Is(err, broker.ErrTimeZones):
		return refuse("correct time_zones, or remove it to use the built-in zones")
	case errors.Is(err, catalog.ErrDamaged):
		return refuse("restore the file from a backup")
	case errors.Is(err, vfs.ErrLocked):
		return refuse("stop the process that serves " + data + ", or choose another directory with --data")
	case errors.Is(err, storage.ErrIncomplete) && isStandby(data):
		return &exit.Error{
			Err: fmt.Errorf("%s is a standby's directory", data), Code: exit.Refused, Data: "nothing was changed",
			Do: "run `margay standby promote` on it first, or again if that was interrupted",
		}
	case errors.Is(err, storage.ErrIncomplete):
		return refuse("restore the missing file from a backup, or choose another directory with --data")
	case errors.Is(err, catalog.ErrLocked):
		return refuse("stop the process that has the catalog open, or choose another directory with --data")
	case errors.Is(err, storage.ErrForeign), errors.Is(err, catalog.ErrForeign):
		return refuse("start it with the name and certificates that it belongs to, or choose another directory with --data")
	case errors.Is(err, control.ErrEarlierFormat):
		return refuse("follow the error's advice; the other processes are unaffected")
	case errors.Is(err, controlplane.ErrMaxFormat):
		return refuse("start it without max_format")
	case errors.Is(err, storage.ErrNewerFormat), errors.Is(err, catalog.ErrNewer):
		return refuse("run the release that wrote it, or a newer one")
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return refuse("give this user write permission, or choose another directory with --data")
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EEXIST): // the latter is a dangling link
		return refuse("choose a directory with --data")
	}
	return &exit.Error{Err: err, Data: writesAreKept}
}

// served is what `serve --output json` prints once it is ready.
type served struct {
	Address string `json:"address"`
	TLS     string `json:"address_tls,omitempty"` // empty when TCP is off
	HTTP    string `json:"http"`
	Kafka   string `json:"kafka,omitempty"` // empty when the listener is off
	Data    string `json:"data"`
	Context string `json:"context"` // a file
	Fresh   bool   `json:"fresh"`
	PID     int    `json:"pid"`
	Member  string `json:"member,omitempty"` // the name of a joined node

	SchemaRegistry string `json:"schema_registry,omitempty"` // a base URL; empty when the registry is off
}

// announce writes the contexts and prints the node's addresses. Secrets go only into the files.
func (a *app) announce(info node.Info, data string) error {
	file, where, use, err := a.saveContexts(info, data)
	if err != nil {
		return err
	}
	if err := a.printServing(info, data, file, where, use); err != nil {
		return fmt.Errorf("write standard output: %w", err)
	}
	return a.Flush()
}

// saveContexts returns the context's file in data, and the results of [connect.Connector.SaveLocal].
func (a *app) saveContexts(info node.Info, data string) (file, where, use string, err error) {
	c := info.Context
	c.Name = localContext
	file = filepath.Join(data, "context.yaml")
	old, err := control.LoadContext(file)
	if err == nil {
		connect.KeepRegistry(&c, old)
	}
	if err != nil || !reflect.DeepEqual(*old, c) {
		// A node on a full disk must still start: deleting data is how space is freed.
		if err := control.SaveContext(file, &c); errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			a.Warn("the disk is full, so %s is out of date: %v", file, err)
		} else if err != nil {
			return "", "", "", err
		}
	}
	// Unlike other copies, a drill must not get the commands for a primary that has stopped.
	if promote.IsDrill(disk.OS(), data) {
		a.Conn.RecordIdentity(&c, info.Identity)
		use = " --context " + command.QuoteForShell(file)
		a.Warn("this node is a drill, so commands reach it only with%s", use)
		return file, file, use, nil
	}
	where, use = a.Conn.SaveLocal(&c, info.Identity, file)
	return file, where, use, nil
}

func (a *app) printServing(info node.Info, data, file, where, use string) error {
	address, tls, both := connect.Scheme+info.Address, "", a.Bold(connect.Scheme+info.Address)
	if info.TCP {
		tls = connect.SchemeTLS + info.Address
		both += " and " + a.Bold(tls)
	}
	if a.Format() != output.Text {
		return a.PrintOutcome(served{address, tls, info.HTTP, info.Kafka, data, file, info.Fresh, os.Getpid(), info.Member, info.SchemaRegistry}, address, "")
	}
	margay := a.Process.Self()
	err := a.Line("margay serves at %s, control plane %s, data in %s", both, info.HTTP, data)
	if err == nil && info.Kafka != "" {
		err = a.Line("Kafka clients connect to %s", a.Bold(info.Kafka))
	}
	if err == nil && info.SchemaRegistry != "" {
		err = a.Line("the schema registry is at %s", a.Bold(info.SchemaRegistry))
	}
	if err == nil && info.Member != "" {
		err = a.Line("it is node %s of a cluster; see `%s node list%s`", a.Bold(info.Member), margay, use)
	}
	if err != nil || !info.Fresh {
		return err
	}
	return a.Line(`The context %q, which commands use, is in %s.
Paste into another terminal:

  %s stream create hello%s
  %s pub hello 'hello, world'%s
  %s sub hello --from earliest%s

For the web console, run: %s console%s
`, localContext, where, margay, use, margay, use, margay, use, margay, use)
}
