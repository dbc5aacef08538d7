// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/controlplane/pgserver"
	"margay.dev/wire/control"
)

// MaxDuration bounds a run, because its histories are held in memory.
const MaxDuration = 2 * time.Hour

// Mixed is the workload that uses a stream, a cache and a queue at once.
const Mixed = "mixed"

var presets = []string{control.PresetStream, control.PresetCache, control.PresetQueue}

// Workloads returns the values of [Config.Workload].
func Workloads() []string { return append(slices.Clone(presets), Mixed) }

// Config describes a run. Binary and Duration are required.
type Config struct {
	// Binary is the path of the margay executable.
	Binary string
	// Duration is the time after which no further fault begins. The first fault always does.
	Duration time.Duration
	// Seed selects the faults, their order and length, and the workload's operations.
	Seed uint64
	// Workload is one of [Workloads]. The default is [Mixed], or none if there is a Program.
	Workload string
	// Program is the command line of an application that writes a history to be checked.
	// The cluster then has an HTTP gateway.
	Program []string
	// Check is a shell command that judges the Program once it has ended. The history is then optional.
	// The run takes the Program's logs from the catalog, and does not wait for its progress.
	Check string
	// Faults limits the run to some of [Faults]. The default is all that the system supports; see
	// [Report.Omitted].
	Faults []string
	// Store is [local.Postgres], [local.Embedded] or [local.Joined]. The default is Postgres if it is installed.
	Store string
	// Standby gives Postgres a synchronous standby, and adds the faults that need one.
	Standby bool
	// KafkaDev serves Kafka clients in developer mode. The Program finds them in KAFKA_BROKERS.
	// If there is a Workload, built-in Kafka clients run too, with the faults that need them.
	KafkaDev bool
	// Tiered gives the brokers an S3 store in the run's own process, tiers the built-in streams, and
	// adds the faults of that store. A Program can create tiered streams too.
	Tiered bool
	// SecondSite runs `margay standby` too, and adds its faults. The run ends by promoting and checking it.
	SecondSite bool
	// Leaks fails the run if the brokers' memory, goroutines or descriptors grow. The run then has
	// only faults that restart no broker. It must last four minutes, and cannot have a Program.
	Leaks bool
	// Settings are broker settings in the form KEY=VALUE.
	Settings []string
	// Dir is a new or empty directory for the data and logs. The default is a temporary one, which
	// is deleted if the run passes.
	Dir string
	// OnFault, if set, is called when a fault has begun.
	OnFault func(Fault)
	// OnWait, if set, is told why the first fault has not begun five seconds after the Program.
	OnWait func(reason string)

	noLinks error // why the run cannot emulate links; set by Resolve
}

// Resolve fills in the defaults, and returns an error if a run cannot start with the result.
func (c *Config) Resolve() error {
	_, noPostgres := pgserver.BinDir()
	if c.Store == "" {
		if c.Store = local.Postgres; noPostgres != nil {
			c.Store = local.Embedded
		}
	}
	if c.Workload == "" && len(c.Program) == 0 {
		c.Workload = Mixed
	}
	for _, name := range c.Faults {
		if !slices.Contains(Faults(), name) {
			return fmt.Errorf("fault %.40q: want one of %s", name, strings.Join(Faults(), ", "))
		}
	}
	if err := c.validateLeaks(); err != nil {
		return err
	}
	switch entries, err := os.ReadDir(c.Dir); {
	case len(entries) > 0 || (err != nil && !errors.Is(err, os.ErrNotExist)):
		return fmt.Errorf("%s is not a new or empty directory", c.Dir)
	case c.Duration <= 0 || c.Duration > MaxDuration:
		return fmt.Errorf("a run must last more than 0 and at most %v minutes", MaxDuration.Minutes())
	case c.Workload != "" && !slices.Contains(Workloads(), c.Workload):
		return fmt.Errorf("workload %.40q: want one of %s", c.Workload, strings.Join(Workloads(), ", "))
	case c.Store == local.Postgres && noPostgres != nil:
		return noPostgres
	case c.Store != local.Postgres && slices.Contains(c.Faults, local.Postgres):
		return errors.New("the postgres fault needs the postgres store")
	case !c.Standby && slices.ContainsFunc(standbyKinds(), func(k kind) bool { return slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults postgres-freeze and postgres-failover need a standby")
	case !c.hasKafkaClients() && slices.ContainsFunc(kafkaKinds(), func(k kind) bool { return slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults kafka-grow, kafka-recreate and kafka-outage need Kafka's developer mode and a workload")
	case !c.Tiered && slices.ContainsFunc(tierKinds(), func(k kind) bool { return slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults store-hang, store-fail, store-throttle, store-drop and store-lose need tiered streams")
	case !c.SecondSite && slices.ContainsFunc(siteKinds(), func(k kind) bool { return slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults site-kill, site-cut and site-slow need a second site")
	case c.Tiered && slices.ContainsFunc(c.Settings, func(s string) bool { return strings.HasPrefix(s, "tier.url=") }):
		return errors.New("a run with tiered streams has its own store: leave out tier.url")
	case c.Store == local.Joined && slices.ContainsFunc(kinds(), func(k kind) bool { return k.separate && slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults controlplane, recreate and kafka-outage need a separate control plane")
	case c.Store != local.Joined && slices.ContainsFunc(joinedKinds(), func(k kind) bool { return slices.Contains(c.Faults, k.name) }):
		return errors.New("the faults catalog-stall, catalog-full, control-port, addresses and removed-node need the joined store")
	case c.Check != "" && len(c.Program) == 0:
		return errors.New("a check needs a program: put its command after --")
	case len(c.Program) > 0:
		if _, err := exec.LookPath(c.Program[0]); err != nil {
			return err
		}
	}
	if err := c.resolveLinks(); err != nil {
		return err
	}
	return c.cluster(".").Validate()
}

// cluster has one more broker than a log has replicas, so that copies can move.
func (c *Config) cluster(dir string) local.Config {
	cfg := local.Config{Binary: c.Binary, Dir: dir, Brokers: 4, Store: c.Store, Standby: c.Standby, Settings: c.Settings}
	cfg.HealAfter, cfg.RebalanceAfter = "8s", "10s" // so that the planner acts during a run
	cfg.OverQUIC = []string{"b4"}                   // so that each run has both transports between brokers
	cfg.Links = c.usesLinks()
	cfg.Gateway = len(c.Program) > 0
	if c.KafkaDev {
		cfg.Kafka = local.KafkaDev
	}
	if c.hasKafkaClients() { // a member that fails to leave then stalls its group no longer than a classic one
		cfg.Settings = append([]string{"kafka.session_timeout=6s"}, c.Settings...)
	}
	if c.Store == local.Postgres {
		cfg.ControlPlanes = 2
	}
	return cfg
}

// arguments returns the arguments of margay that repeat the run.
func (c *Config) arguments() []string {
	args := []string{"cluster", "chaos"}
	if c.Workload != "" {
		args = append(args, "--workload", c.Workload)
	}
	args = append(args, "--minutes", fmt.Sprintf("%.6g", c.Duration.Minutes()), "--seed", fmt.Sprint(c.Seed), "--store", c.Store)
	if c.Standby {
		args = append(args, "--standby")
	}
	if c.KafkaDev {
		args = append(args, "--kafka-dev")
	}
	if c.Tiered {
		args = append(args, "--tiered")
	}
	if c.SecondSite {
		args = append(args, "--second-site")
	}
	if c.Leaks {
		args = append(args, "--leaks")
	}
	if len(c.Faults) > 0 {
		args = append(args, "--faults", strings.Join(c.Faults, ","))
	}
	for _, setting := range c.Settings {
		args = append(args, "--set", setting)
	}
	if c.Check != "" {
		args = append(args, "--check", c.Check)
	}
	if len(c.Program) > 0 {
		args = append(append(args, "--"), c.Program...)
	}
	return args
}
