// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"slices"
	"strings"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
)

// checkUnused refuses a named log that is in use. A benchmark would overwrite, displace or ack its
// records, and its readers would get the benchmark's.
func (a *app) checkUnused(ctx context.Context, t *benchTarget, preset, name string) error {
	target, err := a.Conn.Target()
	if err != nil {
		return err
	}
	measured := *target
	measured.Addresses = strings.Split(t.cfg.Address, ",") // only the chosen transport may be reachable
	c, err := a.Conn.Connect(ctx, &measured)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	use, err := findUse(ctx, c, name)
	if err != nil {
		return connect.AboutPreset(preset, err, name)
	}
	if use == "" {
		return nil
	}
	return &exit.Error{
		Err: code.New(code.Conflict, "%s %s is in use: it has %s", preset, name, use),
		Do:  "leave out the name and add --server context to measure a temporary " + preset + ", or name a new one",
	}
}

// findUse names one thing that shows a log to be in use. It returns "" if there is none.
func findUse(ctx context.Context, c *client.Client, name string) (string, error) {
	shards, err := c.Offsets(ctx, name)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(shards, func(o client.Offsets) bool { return o.Earliest < o.Latest }) {
		return "records", nil
	}
	cursors, err := c.Cursors(ctx, name)
	if err != nil {
		return "", err
	}
	if len(cursors) > 0 {
		return "the cursor " + cursors[0].Name, nil
	}
	groups, err := c.Queue(name).Groups(ctx)
	if err != nil {
		return "", err
	}
	if len(groups) > 0 {
		return "the group " + groups[0].Name, nil
	}
	for schedule, err := range c.Queue(name).Schedules(ctx, "") {
		if err != nil {
			return "", err
		}
		return "the schedule " + schedule.Name, nil
	}
	return "", nil
}
