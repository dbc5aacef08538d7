// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// replaceBrokers replaces every broker of a cluster with a new one at another address.
func replaceBrokers(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, old := range c.Brokers() {
		c.Add()
		eventually(t, old+" to be drained", func() bool {
			d, err := c.Control().DrainNode(t.Context(), old)
			return err == nil && d.Remaining == 0
		})
		c.Stop(old)
		eventually(t, old+" to be removed", func() bool {
			return errors.Is(c.Control().RemoveNode(t.Context(), old), code.NotFound)
		})
	}
}

func TestClientsOutliveTheirSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("replaces a cluster")
	}
	c := cluster.Start(t, cluster.Config{Gateway: true})
	first := c.Context()
	token := must(c.Control().Exchange(t.Context())).Token
	// This client cannot ask the control plane, and uses no log until its seeds are gone.
	unused := must(client.Connect(t.Context(), "", client.WithContext(control.Context{
		Addresses: first.Addresses, CA: first.CA, Tenant: first.Tenant, Namespace: first.Namespace,
	}), client.WithToken(token)))
	defer unused.Close()
	firstFile := t.TempDir() + "/context.yaml"
	must(0, control.SaveContext(firstFile, &first))

	replaceBrokers(t, c)
	c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if late, err := client.Connect(ctx, "", client.WithContext(first)); err != nil {
		t.Errorf("a new client with the first context: %v", err)
	} else {
		late.Close()
	}
	if _, err := unused.Publisher("s").Publish(ctx, client.Record{Value: []byte("v")}); err != nil {
		t.Errorf("a client that was connected: %v", err)
	}
	pub := exec.Command(process.Binary(t), "--context", firstFile, "--timeout", "20s", "pub", "s", "v")
	if out, err := pub.CombinedOutput(); err != nil {
		t.Errorf("a command with the first context: %v: %s", err, out)
	}

	// The gateway has had no client, so only the control plane knows the brokers.
	api := newCaller(t, c.Gateway(), first.APIKey)
	api.want(200, post, "with a key")
	api.as("not.a.token").want(401, post, "v") // no seed that is gone delays the refusal
	c.Kill(c.ControlPlanes()...)
	api.as(token).want(200, post, "with a new token, without the control plane")
}
