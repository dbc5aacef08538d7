// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const (
	// hostileReason would clear a terminal, and forge a line.
	hostileReason = "no tariff\x1b[2J\nforged"
	escapedReason = `no tariff\x1b[2J\nforged`

	processorPath = defaultNamespace + "/logs/vehicles/processor"
)

// newBlockedProcessor returns a node on which the processor billing counts the trips of the key v1. Of four
// trips, the second and third are bad. stop ends its only member.
func newBlockedProcessor(t *testing.T) (n *stockedNode, stop func()) {
	t.Helper()
	n = newStockedNode(t)
	n.ok("stream", "create", "trips")
	n.ok("cache", "create", "vehicles", "--shards", "3")
	for _, good := range []string{"true", "false", "false", "true"} {
		n.ok("pub", "trips", good, "--key", "v1")
	}
	c, err := client.Connect(t.Context(), "", client.WithContext(n.context), client.WithLogger(slog.New(slog.DiscardHandler)))
	n.must(err)
	ctx, cancel := context.WithCancel(t.Context())
	var member sync.WaitGroup
	member.Go(func() {
		defer c.Close()
		err := c.StreamOf[bool]("trips").Process(ctx, "billing", c.CacheOf[int]("vehicles"),
			func(_ context.Context, _ *client.Tx, good bool, trips *int) error {
				if !good {
					return errors.New(hostileReason)
				}
				*trips++
				return nil
			})
		if ctx.Err() == nil {
			t.Errorf("the processor has ended: %v", err)
		}
	})
	stop = func() {
		cancel()
		member.Wait()
	}
	t.Cleanup(stop)
	n.until("processor list -o text", "shard 0 at offset 1")
	return n, stop
}

func TestBlockedProcessorIsShownEverywhere(t *testing.T) {
	t.Parallel()
	n, stop := newBlockedProcessor(t)
	n.until("lag trips -o raw", "billing\tprocessor\t3\t-\tactive")
	for _, line := range []string{"processor list", "processor info vehicles", "lag trips"} {
		if got := n.wantOutput(line+" -o text", 0, escapedReason); strings.Contains(got.out+got.err, "\x1b[2J") {
			t.Errorf("margay %s passes the reason's control characters: %+v", line, got)
		}
	}
	n.wantOutput("processor list -o raw", 0, "default/default/vehicles billing default/default/trips 1 3 1")
	n.wantOutput("status -o text", 0, "processor billing of default/default/vehicles is blocked")
	n.wantOutput("processor info c", 5, "margay processor list")
	doc := objects[control.ProcessorDocument](t, n.ok("processor", "info", "vehicles", "-o", "json"))[0]
	if s := doc.Shards[0]; s.Owner != doc.Members[0].Name || s.Blocked.Cause != control.BlockedHandler || s.Blocked.Remedy == "" {
		t.Errorf("the shard is %+v with %+v, and the members are %+v", s, s.Blocked, doc.Members)
	}
	n.context.APIKey = strings.TrimSpace(n.ok("key", "create", "prometheus", "--grant", "metrics", "-o", "raw")) // for n.send
	wantMetrics := func(samples ...string) {
		t.Helper()
		_, metrics := n.send("GET /metrics", "")
		for _, sample := range samples {
			if !strings.Contains(string(metrics), "\n"+sample+"\n") {
				t.Errorf("the metrics lack %s", sample)
			}
		}
	}
	const labels = `{log="default/default/vehicles",processor="billing"}`
	wantMetrics("margay_processor_blocked_shards"+labels+" 1", "margay_processor_members"+labels+" 1")

	stop()
	n.until("lag trips -o raw", "billing\tprocessor\t3\t-\tnone")
	wantMetrics("margay_processor_members"+labels+" 0",
		`margay_processor_unattended_records{log="default/default/trips",processor="billing"} 3`,
		`margay_cursor_lag_records{cursor="margay-processor.billing",log="default/default/trips"} 3`)
	n.wantOutput("stream cursor-skip-lost trips margay-processor.billing", 2, "would not move the processor")
	n.wantOutput("sub trips --durable margay-processor.billing --end", 2, "would not move the processor")
	n.wantOutput("stream cursor-delete trips margay-processor.billing --yes", 0, "the processor has not moved")
	n.wantOutput("processor info vehicles -o raw", 0, "0 1 3 - handler_failed")
}

func TestProcessorIsSeenAndChangedOnlyWithGrantsOnItsState(t *testing.T) {
	t.Parallel()
	n, _ := newBlockedProcessor(t)
	n.until("lag trips -o raw", "billing\tprocessor\t3")
	as := func(name, grant string) string {
		return " -o text --token " + strings.TrimSpace(n.ok("key", "create", name, "--grant", grant, "-o", "raw"))
	}
	subscriber, reader, manager := as("s", "subscribe:trips"), as("r", "read:vehicles"), as("m", "manage:*")
	if got := n.wantOutput("lag trips"+subscriber, 0, "billing"); strings.Contains(got.out, "tariff") {
		t.Errorf("a key without a grant on the state sees the reason: %s", got.out)
	}
	if got := n.wantOutput("processor list"+subscriber, 0, ""); got.out != "" {
		t.Errorf("a key without a grant on the state lists %s", got.out)
	}
	n.wantOutput("processor info vehicles"+reader, 0, "lag ?")
	n.wantOutput("processor resume vehicles --accept-loss --yes"+reader, 4, "manage")
	n.wantOutput("processor info vehicles"+manager, 0, "lag 3")
	n.wantOutput("processor resume vehicles --accept-loss --yes"+manager, 0, "may now pass 1 block")
}

func TestProcessorIsResumedResetAndDeletedOnlyWithConsent(t *testing.T) {
	t.Parallel()
	n, stop := newBlockedProcessor(t)
	n.wantOutput("processor resume vehicles --yes", 2, "confirm with --accept-loss")
	n.wantOutput("processor resume vehicles --accept-loss", 2, "skips the record")
	n.wantOutput("processor resume vehicles --accept-loss --yes --shard 1", 4, "no selected shard")
	n.wantOutput("processor reset vehicles --yes", 4, "1 running member")
	const first = `{"accept_loss":true,"blocks":[{"shard":0,"offset":1}]}`
	wantStatus := func(request, body string, want int) {
		t.Helper()
		if status, response := n.send(request, body); status != want {
			t.Errorf("%s with %s: got %d %s, want %d", request, body, status, response, want)
		}
	}
	wantStatus("POST "+processorPath+"/reset", "", http.StatusConflict)
	wantStatus("DELETE "+processorPath, "", http.StatusConflict)
	wantStatus("POST "+processorPath+"/resume", strings.Replace(first, "true", "false", 1), http.StatusBadRequest)
	wantStatus("POST "+processorPath+"/resume", first, http.StatusNoContent)
	n.until("processor list -o text", "shard 0 at offset 2")
	wantStatus("POST "+processorPath+"/resume", first, http.StatusConflict) // a repeat must not skip the next record

	n.wantOutput("processor resume vehicles --accept-loss --yes -o text", 0, "may now pass 1 block")
	n.until("processor list -o raw", "trips\t1\t0\t0")
	n.wantOutput("get vehicles v1 -o raw", 0, "2")
	n.until("audit list --log vehicles --action resume-processor -o json", "blocks=0/2")
	if got := n.ok("status", "-o", "json"); strings.Contains(got, control.WarningProcessorBlocked) {
		t.Errorf("the status still warns: %s", got)
	}

	stop()
	n.wantOutput("processor reset vehicles", 2, "deletes every state")
	n.wantOutput("processor delete vehicles", 2, "deletes the position")
	n.wantQuiet("processor reset vehicles --yes")
	n.wantOutput("get vehicles v1", 5, "")
	n.wantOutput("processor info vehicles -o raw", 0, "0 0 4")
	n.wantQuiet("processor delete vehicles --yes")
	if got := n.ok("processor", "list") + n.ok("lag", "trips"); got != "" {
		t.Errorf("after the deletion, the list and the lag show %s", got)
	}
	n.until("audit list --log vehicles", "delete-processor")
}
