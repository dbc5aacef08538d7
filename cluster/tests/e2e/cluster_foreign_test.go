// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

func TestClusterRefusesForeignCertificatesAndDirectories(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	c.Await("s", local.Online)
	c.Stop("b3")
	single := process.Start(t, process.Config{})
	single.Stop()
	foreign, data := t.TempDir(), c.Process("b3").Data
	_, err := identity.CreateCA(foreign, "elsewhere")
	if err := errors.Join(err, identity.IssueNode(foreign, "b3")); err != nil {
		t.Fatal(err)
	}
	broker := func(name, certs, dir string, more ...string) []string {
		return append([]string{"broker", "--name", name, "--certs", certs, "--data", dir, "--controlplane", c.Context().HTTP}, more...)
	}
	before := treeSum(t, data) + treeSum(t, single.Data())
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"foreign certificate":           {broker("b3", foreign, t.TempDir()), "certificate"},
		"another cluster's directory":   {broker("b3", foreign, data), "elsewhere"},
		"another broker's directory":    {broker("b2", c.Certs(), data), `"b3"`},
		"a single node's directory":     {broker("b3", c.Certs(), single.Data()), "node-"},
		"no certificate":                {broker("b9", c.Certs(), data), "b9.crt"},
		"host not in the certificate":   {broker("b3", c.Certs(), data, "--advertise", "127.0.0.9"), "127.0.0.9"},
		"serve on a broker's directory": {[]string{"serve", "--data", data}, "margay broker"},
	} {
		cmd := exec.CommandContext(within(t), process.Binary(t), append(test.args, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")...)
		cmd.Env = []string{"HOME=" + t.TempDir(), "GORACE=atexit_sleep_ms=0"}
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != refused || !strings.Contains(string(out), test.want) {
			t.Errorf("%s: %v, want exit status %d and %q in:\n%s", name, err, refused, test.want, out)
		}
	}
	if treeSum(t, data)+treeSum(t, single.Data()) != before {
		t.Error("a refused start changed a data directory")
	}
	c.Start("b3")
	c.Await("s", local.Online)
	publish(t, c.Connect().Publisher("s"), "", "still served")
}
