// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// Reloading an unchanged, a changed and a broken configuration, each with a new certificate,
// disturbs no client.
func TestReloadsUnderTraffic(t *testing.T) {
	t.Parallel()
	rounds := 10
	if !testing.Short() {
		rounds = 200
	}
	file := filepath.Join(t.TempDir(), "margay.yaml")
	configure := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const same = "log: {level: debug, format: json}\n"
	configure(same)
	p := process.Start(t, process.Config{Args: []string{"--config", file}})
	create(t, p, control.StreamSpec{Name: "served", Shards: new(2)})
	tr := newTraffic(t, p, "served")
	r := tr.read(p.Connect(), "reader")
	tr.PublishAsync(p.Connect(), "publisher", 500)
	tr.PublishBatches(p.Connect(), "batches", 5)

	said := func(text string) int { return strings.Count(p.Log(), text) }
	certificate := filepath.Join(p.Data(), "control", "identity", "server-with-key.pem")
	for i := range rounds {
		tr.Allow(50)
		var says string
		switch i % 3 {
		case 0:
			configure(same)
			says = `"msg":"reload: the configuration was read"`
		case 1:
			configure(same + "limits: {connections: 7}\n")
			says = `"key":"limits.connections","in_effect":"10000","configured":"7"`
		case 2:
			configure("log: {level: debug\n")
			says = "invalid YAML"
		}
		if err := os.Remove(certificate); err != nil {
			t.Fatal(err)
		}
		before, renewed := said(says), said("using the new certificate")
		acked := tr.Acked()
		p.Hangup()
		tr.Allow(50)
		await.True(t, "the reload to log "+says, func() bool { return said(says) > before })
		await.True(t, "the certificate to be replaced", func() bool { return said("using the new certificate") > renewed })
		await.True(t, "publishes to continue", func() bool { return tr.Acked() > acked })
		p.Must(nil, "sub", "served", "--end", "--count", "1") // a new connection, with the new certificate
	}
	tr.check()
	if lost := r.TakeDisconnects(); len(lost) > 0 {
		t.Errorf("the reader lost its connection: %v", lost)
	}
}
