// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	maxDuration = 2 * time.Hour
	maxApps     = 32
	maxUserHold = 5 * time.Minute
)

// Config describes a sweep. Binary and Test are required.
type Config struct {
	// Binary is the path of the margay executable.
	Binary string
	// Environ is the user's environment.
	Environ []string

	// Test is the test's command line. Setup, Check and each of Apps are commands for the shell.
	Test         []string
	Setup, Check string
	Apps         []string
	// Ready is a command for the shell that succeeds once the applications have started. It may be empty.
	Ready string
	// KafkaPort is a further port on loopback, at which all commands reach the node as Kafka clients. Zero is none.
	KafkaPort uint16

	// Faults limits the passes to some actions, such as "crash". Operations limits them to some kinds of
	// operation, each with an optional log, such as "publish audit".
	Faults, Operations []string
	// FailFast ends the sweep with its first failure.
	FailFast bool
	// At names the only faults to inject. Each then runs once.
	At []string
	// Duration is the time after which no trial of a later pass begins. The first pass always completes.
	Duration time.Duration
	// Seed selects the faults of the later passes.
	Seed uint64
	// Hold is how long a pause or a delay lasts. If it is zero, the first trial's TTLs decide.
	Hold time.Duration
	// MaxOutage is the longest outage that the applications must survive. Longer dedup windows do not pass in
	// an outage. Zero is no limit.
	MaxOutage time.Duration
	// Settings are the node's, in the form KEY=VALUE.
	Settings []string
	// Dir is a new or empty directory for the logs of failed trials. The default is a temporary one.
	Dir string

	// OnStep, if set, is told what the sweep does next. OnTrial, if set, is called with each result.
	OnStep  func(Step)
	OnTrial func(Trial)
	// OnWarning, if set, is told what the first trial has shown that the sweep cannot judge.
	OnWarning func(text string)
}

// Step is a run of the test that is about to begin.
type Step struct {
	Fault string // empty for the first trial
	// Number counts the faults from 1, and Planned is the size of the first pass.
	Number, Planned int
	// Repeats is the failure that this run repeats, or empty.
	Repeats string
}

// Validate reports what keeps a sweep from starting.
func (c *Config) Validate() error {
	if len(c.Test) == 0 {
		return errors.New("a sweep needs a test: put its command after --")
	}
	_, err := exec.LookPath(c.Test[0])
	faults := []error{err}
	if _, err := c.selection(); err != nil {
		faults = append(faults, err)
	}
	if c.Ready != "" && len(c.Apps) == 0 {
		faults = append(faults, errors.New("--ready needs --app"))
	}
	if entries, err := os.ReadDir(c.Dir); len(entries) > 0 || (err != nil && !errors.Is(err, os.ErrNotExist)) {
		faults = append(faults, fmt.Errorf("--dir: %s is not a new or empty directory", c.Dir))
	}
	if c.Duration < 0 || c.Duration > maxDuration {
		faults = append(faults, fmt.Errorf("--minutes: want 0 to %v", maxDuration.Minutes()))
	}
	if c.Hold < 0 || c.Hold > maxUserHold {
		faults = append(faults, fmt.Errorf("--hold: want at most %v", maxUserHold))
	}
	if c.MaxOutage < 0 {
		faults = append(faults, errors.New("--max-outage: want a positive duration, or 0 for no limit"))
	}
	if len(c.Apps) > maxApps || slices.ContainsFunc(c.Apps, func(app string) bool { return strings.TrimSpace(app) == "" }) {
		faults = append(faults, fmt.Errorf("--app: want at most %d commands, none of them empty", maxApps))
	}
	for _, setting := range c.Settings {
		key, _, ok := strings.Cut(setting, "=")
		// The node must stay where the taps reach it, and away from the user's own data.
		reserved := slices.Contains([]string{"data", "listen", "advertise", "http", "kafka.listen", "kafka.advertise", "kafka.dev"}, key)
		if !ok || reserved || strings.HasPrefix(key, "gateway.") {
			faults = append(faults, fmt.Errorf("--set %.60q: want KEY=VALUE, but no address, directory or setting of the gateway", setting))
		}
	}
	for _, name := range c.At {
		if _, err := parseFault(name, c.Apps); err != nil {
			faults = append(faults, fmt.Errorf("--at: %w", err))
		}
	}
	return errors.Join(faults...)
}

// programs returns the index of the first application with each command line.
func (c *Config) programs() (first []int) {
	for i, app := range c.Apps {
		if slices.Index(c.Apps, app) == i {
			first = append(first, i)
		}
	}
	return first
}

// describeApp names an application in a message.
func (c *Config) describeApp(program int) string {
	return fmt.Sprintf("%s (%.60s)", appName(program), c.Apps[program])
}

// Arguments returns the arguments of margay that repeat the sweep, or only the named faults.
func (c *Config) Arguments(at ...string) []string {
	args := []string{"cluster", "sweep"}
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				args = append(args, flag, value)
			}
		}
	}
	if len(at) == 0 {
		at = c.At
	}
	add("--at", at...)
	if len(at) == 0 {
		add("--minutes", fmt.Sprintf("%.6g", c.Duration.Minutes()))
		add("--seed", fmt.Sprint(c.Seed))
		add("--faults", strings.Join(c.Faults, ","))
		add("--operations", strings.Join(c.Operations, ","))
	}
	if c.FailFast && len(at) != 1 {
		args = append(args, "--fail-fast")
	}
	if c.KafkaPort != 0 {
		add("--kafka-port", fmt.Sprint(c.KafkaPort))
	}
	if c.Hold != 0 {
		add("--hold", c.Hold.String())
	}
	if c.MaxOutage != 0 {
		add("--max-outage", c.MaxOutage.String())
	}
	add("--set", c.Settings...)
	add("--setup", c.Setup)
	add("--app", c.Apps...)
	add("--ready", c.Ready)
	add("--check", c.Check)
	return append(append(args, "--"), c.Test...)
}
