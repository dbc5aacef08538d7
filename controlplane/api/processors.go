// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type resumeProcessorInput struct {
	LogInput
	Body control.ProcessorResume
}

// processorCall changes the processor of a cache, which it gets by its full name.
type processorCall func(ctx context.Context, c *client.Client, state string) error

func (d dataRoutes) registerProcessors() {
	get := logOperation("processor", token.Read, token.Manage)
	register(d.API, get("get-processor", http.MethodGet, "", "Get the processor that keeps its state in this cache"), d.getProcessor)

	op := logOperation("processor", token.Manage)
	register(d.API, op("resume-processor", http.MethodPost, "/resume", "Pass the blocks of a processor, and accept the loss"), d.resumeProcessor)
	command := func(op huma.Operation, call processorCall) {
		op.Description = "No member may be running. Pending effects are stored with the caller's grants. After a timeout, repeat the request."
		register(d.API, op, func(ctx context.Context, in *LogInput) (*struct{}, error) {
			return nil, d.changeProcessor(ctx, in, call)
		})
	}
	command(op("reset-processor", http.MethodPost, "/reset", "Delete a processor's states, and restart it at the earliest record"), client.Internal.ResetProcessor)
	command(op("delete-processor", http.MethodDelete, "", "Delete a processor and its position; the states stay"), client.Internal.DeleteProcessor)
}

func (d dataRoutes) getProcessor(ctx context.Context, in *LogInput) (*payload[control.ProcessorDocument], error) {
	if _, err := d.cfg.Cluster.LogState(ctx, in.key()); err != nil { // the log must exist
		return nil, err
	}
	var out payload[control.ProcessorDocument]
	err := d.withClient(ctx, grantsToDescribe(claimsOf(ctx)), func(ctx context.Context, c *client.Client) (err error) {
		out.Body, err = describeProcessor(ctx, c, in.key().String())
		return err
	})
	return &out, err
}

// describeProcessor returns a processor's document, with the advice for each block.
func describeProcessor(ctx context.Context, c *client.Client, state string) (control.ProcessorDocument, error) {
	doc, err := client.Internal.DescribeProcessor(ctx, c, state)
	for _, s := range doc.Blocked() {
		s.Blocked.Remedy, s.Blocked.Loss = adviceOn(s.Blocked.Cause)
	}
	return doc, err
}

// adviceOn returns [control.ProcessorBlock.Remedy] and [control.ProcessorBlock.Loss]. The runbook has more.
func adviceOn(cause string) (remedy, loss string) {
	const skipsRecord = "skips the record, which then changes no state and has no effects"
	switch cause {
	case control.BlockedRecord:
		return "deploy a version that accepts the record, or one with RejectTo; `margay sub INPUT --shard SHARD --from OFFSET --count 1` prints it", skipsRecord
	case control.BlockedHandler:
		return "repair what the handler needs, or deploy a corrected one", skipsRecord
	case control.BlockedState:
		return "put a valid state under the record's key, or deploy a version that decodes it", skipsRecord
	case control.BlockedDestination:
		return "create the log that the reason names, or give the application a grant on it", skipsRecord
	case control.BlockedGap:
		return "", "skips the records that the input no longer has"
	case control.BlockedCut:
		return "", "continues at the input's new end, while the states and effects keep the lost records' changes"
	case control.BlockedRecreated:
		return "", "continues at the start of the new input, without the old one's unprocessed records"
	case control.BlockedDiverged:
		return "to rebuild the results, accept the loss, reset the processor, and give it new destinations", "accepts that effects in the destination may be missing or repeated"
	case control.BlockedInput:
		return "create the input, or give the application the grant subscribe on it", ""
	case control.BlockedCommit, control.BlockedEffects:
		return "free disk space, drain the full queue, raise the limit, add the grant or correct the value, as the reason requires", ""
	case control.BlockedReset:
		return "stop the members, and repeat the reset or the deletion", ""
	}
	return "", ""
}

func (d dataRoutes) resumeProcessor(ctx context.Context, in *resumeProcessorInput) (*struct{}, error) {
	if !in.Body.AcceptLoss {
		return nil, code.New(code.BadRequest, `a resume skips records or effects permanently: confirm with "accept_loss": true`)
	}
	var positions []string
	for _, b := range in.Body.Blocks {
		positions = append(positions, fmt.Sprintf("%d/%d", b.Shard, b.Offset))
	}
	of(ctx).note("blocks", strings.Join(positions, ","))
	return nil, d.changeProcessor(ctx, &in.LogInput, func(ctx context.Context, c *client.Client, state string) error {
		return client.Internal.ResumeProcessor(ctx, c, state, in.Body.Blocks...)
	})
}

func (d dataRoutes) changeProcessor(ctx context.Context, in *LogInput, call processorCall) error {
	// The brokers would refuse too, but only at the first write, after the call's other checks.
	if err := d.cfg.Cluster.CheckWritable(); err != nil {
		return err
	}
	if _, err := d.cfg.Cluster.LogState(ctx, in.key()); err != nil { // the log must exist
		return err
	}
	state := in.key().String()
	d.stallTimeout = maxBrokerTime // a reset deletes every state, and reports no progress
	return d.withClient(ctx, grantsToChange(claimsOf(ctx), state), func(ctx context.Context, c *client.Client) error {
		return call(ctx, c, state)
	})
}

// grantsToDescribe returns the caller's own grants, in which manage also allows reading.
//
// Anyone who may write a cache chooses the input and the outputs that its reserved keys name. So the
// control plane must not follow those names with wider grants than the caller has.
func grantsToDescribe(claims *token.Claims) []token.Grant {
	grants := slices.Clone(claims.Grants)
	for i, g := range grants {
		if !slices.Contains(g.Actions, token.Manage) {
			continue
		}
		for _, a := range []token.Action{token.Read, token.Subscribe} {
			if !slices.Contains(g.Actions, a) {
				grants[i].Actions = append(slices.Clip(grants[i].Actions), a)
			}
		}
	}
	return grants
}

// grantsToChange is like [grantsToDescribe], and adds writing the state. It keeps no grant to write outside the
// state's tenant, or the cache's writer could forge pending effects that an operator's reset stores in another.
// The default tenant holds the operators' keys, whose processors may span tenants, so it can still read and manage those.
func grantsToChange(claims *token.Claims, state string) []token.Grant {
	tenant, _, _ := strings.Cut(state, "/")
	grants := []token.Grant{{Actions: []token.Action{token.Read, token.Write}, Resource: state}}
	for _, g := range grantsToDescribe(claims) {
		if tenant == control.DefaultTenant {
			for _, a := range []token.Action{token.Subscribe, token.Manage} {
				if slices.Contains(g.Actions, a) || slices.Contains(g.Actions, token.Any) {
					reads := g
					reads.Actions = []token.Action{a}
					grants = append(grants, reads)
				}
			}
		}
		switch owner, rest, _ := strings.Cut(g.Resource, "/"); owner {
		case tenant:
			grants = append(grants, g)
		case "*":
			g.Resource = tenant + "/" + cmp.Or(rest, "*/*") // a lone * is every log
			grants = append(grants, g)
		}
	}
	return grants
}
