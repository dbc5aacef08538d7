// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"log"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

const patience = 30 * time.Second // timeout of the whole example

// The example prints the expected output against a real node.
func TestRun(t *testing.T) {
	n := margaytest.Start(t)
	here := n.Context()
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	if err := control.SaveContext(filepath.Join(config, "margay", "contexts", "local.yaml"), &here); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	api, err := control.NewClient(here.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	shards := 4
	if _, err := api.CreateStream(ctx, here.Tenant, here.Namespace, control.StreamSpec{Name: "orders", Shards: &shards}); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := run(ctx, log.New(&out, "", 0)); err != nil {
		t.Fatal(err)
	}
	const want = `placed: shard 0, offset 0, flushed true
paid: shard 0, offset 1, flushed true
shipped: shard 0, offset 2, flushed true
0/0 order-42 placed
0/1 order-42 paid
0/2 order-42 shipped
`
	if out.String() != want {
		t.Errorf("the example printed\n%s\nwant\n%s", out.String(), want)
	}
}
