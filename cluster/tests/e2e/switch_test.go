// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// expectOutput runs a command, and fails unless it has the exit code and prints the text.
func expectOutput(t *testing.T, cc control.Context, code int, text string, args ...string) {
	t.Helper()
	if out := operator.Run(t, cc, code, args...); !strings.Contains(out, text) {
		t.Fatalf("%q: no %q in:\n%s", args, text, out)
	}
}

func TestSecondSwitchIsRefusedUntilTheModeIsLifted(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	cc := p.Context()
	create(t, p, control.StreamSpec{Name: "s"})
	b, c := startSite(t, "site-b", p.ContextFile()), startSite(t, "site-c", p.ContextFile())
	c.Kill()
	drill := []string{"standby", "promote", "--data", c.Dir, "--drill", filepath.Join(t.TempDir(), "drill")}
	expectOutput(t, cc, 0, "--context had no effect", append(drill, "--context", p.ContextFile())...)
	succeeds(t)(b.Switch(within(t)))
	p.Stop()
	p.Start()
	cc = p.Context()

	toC := []string{"standby", "promote", "--data", c.Dir, "--planned", "--new-site", "site-c"}
	expectOutput(t, cc, 4, b.Dir, toC...)
	expectOutput(t, cc, 0, b.Dir, "status")
	expectOutput(t, cc, 0, "new site site-b; handed over", "read-only", "status")
	expectOutput(t, cc, 2, "both sites accept writes", "read-only", "off")
	expectOutput(t, cc, 0, "the site accepts writes", "read-only", "off", "--yes")
	expectOutput(t, cc, 0, "No durable write is lost", toC...)
}

func TestSwitchAwaitsABrokerAndTakesForgottenFlagsLater(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Store: local.Embedded, RebalanceAfter: "off"})
	cc := c.Context()
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Replicas: new(3)})
	setReadOnly(t, c)
	liftReadOnly(t, c)
	standby := startSite(t, "site-b", c.ContextFile())
	standby.Kill()
	leader := c.Leader("s", 0)
	follower := slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == leader })[0]
	c.Kill(follower)
	await.True(t, "the broker to be down", func() bool {
		nodes, _ := c.Control().Nodes(within(t))
		return slices.ContainsFunc(nodes, func(n control.NodeDocument) bool { return n.Name == follower && n.State == control.NodeDown })
	})
	promote := []string{"standby", "promote", "--data", standby.Dir, "--planned"}
	expectOutput(t, cc, 4, fmt.Sprintf("down: %s", follower), append(promote, "--wait", "1s")...)
	expectOutput(t, cc, 0, "accepts writes", "read-only", "status")
	publish(t, c.Connect().Publisher("s"), "", "still writable")

	c.Start(follower)
	expectOutput(t, cc, 0, "creates a new CA", promote...)
	expectOutput(t, cc, 0, "now has the CA", append(promote, "--certs", c.Certs(), "--new-site", "b.example")...)
	expectOutput(t, cc, 0, "b.example", "read-only", "status")
	promoted := process.Start(t, process.Config{Data: standby.Dir}).Context()
	promoted.CA = cc.CA
	expectOutput(t, promoted, 0, "still writable", "sub", "s", "--from", "earliest", "--count", "1")
	expectOutput(t, cc, 0, "changed nothing", append(promote, "--certs", c.Certs())...)
}
