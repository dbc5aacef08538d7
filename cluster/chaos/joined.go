// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file holds the faults and checks of the catalog that joined nodes replicate.

const (
	retryInterval = 100 * time.Millisecond
	// returnTime is how long a removed node runs. Its election and its first requests take about a second.
	returnTime = 5 * time.Second
)

func joinedKinds() []kind {
	return []kind{
		{name: "catalog-stall", inject: onEachVoter(onCatalogDisk(local.DiskStalled)), joined: true},
		{name: "catalog-full", inject: onEachVoter(onCatalogDisk(local.DiskFull)), joined: true},
		{name: "control-port", inject: onEachVoter((*local.Cluster).BlockControlPort), joined: true},
		{name: "addresses", inject: target.rotateAddresses, joined: true, alone: true},
		{name: "removed-node", inject: target.returnRemoved, joined: true, alone: true},
	}
}

func onCatalogDisk(condition local.Disk) func(*local.Cluster, string) error {
	return func(c *local.Cluster, node string) error { return c.SetCatalogDisk(condition, node) }
}

// onEachVoter returns a fault that hits one voter after the other, and so also the catalog's leader. It
// leaves the round's broker with the fault.
func onEachVoter(begin func(*local.Cluster, string) error) func(target, context.Context) (string, error) {
	return func(t target, ctx context.Context) (string, error) {
		nodes, err := t.Control().Nodes(ctx)
		if err != nil {
			return "", errNotApplicable // an election came first
		}
		var voters []string
		for _, n := range nodes {
			if !n.Voter {
				continue
			}
			if err := t.hitVoter(ctx, n.Name, begin); err != nil {
				return "", fmt.Errorf("while it hit %s: %w", n.Name, err)
			}
			voters = append(voters, n.Name)
		}
		return strings.Join(voters, ", ") + " in turn, then " + t.broker, begin(t.Cluster, t.broker)
	}
}

// hitVoter returns once the fault has come and gone, and the voter is ready again.
func (t target) hitVoter(ctx context.Context, voter string, begin func(*local.Cluster, string) error) error {
	if err := begin(t.Cluster, voter); err != nil {
		return err
	}
	if err := t.run.checkCatalog(ctx, without(t.Brokers(), voter)...); err != nil {
		return err
	}
	// A rolling restart that trusted this voter would stop the catalog.
	if err := t.run.awaitReadiness(ctx, voter, false); err != nil {
		return err
	}
	if err := heal(ctx, t.Cluster); err != nil {
		return err
	}
	return t.run.awaitReadiness(ctx, voter, true)
}

// rotateAddresses stops two or more nodes, which start again with each other's addresses.
func (t target) rotateAddresses(ctx context.Context) (string, error) {
	names := t.Brokers()
	t.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	names = names[:pick(t.rng, []int{2, 3, len(names), len(names)})]
	end := pick(t.rng, []func(context.Context, ...string) error{t.Kill, t.Stop})
	if err := end(ctx, names...); err != nil {
		return "", err
	}
	return "rotated among " + strings.Join(names, ", "), t.RotateAddresses(names...)
}

// returnRemoved removes a node, and runs its old directory while a new member has its name. In half the
// cases that directory was recovered, so its catalog claims to replace the cluster's.
func (t target) returnRemoved(ctx context.Context) (string, error) {
	if err := t.Remove(ctx, t.broker); err != nil {
		return "", err
	}
	if err := t.Start(ctx, t.broker); err != nil {
		return "", err
	}
	// The removed node's catalog lacks this change.
	marker := t.run.nextMarker()
	err := retry(ctx, func(ctx context.Context) error {
		_, err := markers(t.Control()).Create(ctx, control.ScopeSpec{Name: marker})
		return except(err, code.AlreadyExists)
	})
	if err != nil {
		return "", err
	}
	t.afterwards(func(ctx context.Context) error { return t.run.checkMarker(ctx, marker) })
	detail, recovered := t.broker, t.rng.IntN(2) == 0
	if recovered {
		detail += ", after node recover"
	}
	return detail, t.ReturnRemoved(ctx, t.broker, recovered, func() error {
		t.run.pause(returnTime)
		return t.run.checkCatalog(ctx, t.Brokers()...)
	})
}

// A marker is an empty namespace, which is created only to change the catalog.
func markers(c *control.Client) control.Resources[control.ScopeSpec, control.Scope] {
	return c.Tenancy().Namespaces(control.DefaultTenant)
}

func (r *run) nextMarker() string {
	r.markers++
	return fmt.Sprint("chaos-marker-", r.markers)
}

func except(err error, harmless code.Code) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// through repeats a request to each node's own instance, until it has succeeded there.
func (r *run) through(ctx context.Context, nodes []string, request func(context.Context, *control.Client) error) error {
	for _, node := range nodes {
		c, err := r.cluster.ControlOf(node)
		if err != nil {
			return err
		}
		err = retry(ctx, func(ctx context.Context) error { return request(ctx, c) })
		c.Close()
		if err != nil {
			return fmt.Errorf("through %s: %w", node, err)
		}
	}
	return nil
}

// checkCatalog waits until each of the joined nodes has accepted a change of the catalog.
func (r *run) checkCatalog(ctx context.Context, nodes ...string) error {
	if r.cfg.Store != local.Joined {
		return nil
	}
	err := r.through(ctx, nodes, func(ctx context.Context, c *control.Client) error {
		name := r.nextMarker() // a new one, so that only an acknowledged change counts
		if _, err := markers(c).Create(ctx, control.ScopeSpec{Name: name}); err != nil {
			return err
		}
		return markers(c).Delete(ctx, name, 0)
	})
	if err != nil {
		return fmt.Errorf("the catalog accepts no change although a majority is well: %w", err)
	}
	return nil
}

// checkMarker checks that every node's catalog has a marker.
func (r *run) checkMarker(ctx context.Context, marker string) error {
	err := r.through(ctx, r.cluster.Brokers(), func(ctx context.Context, c *control.Client) error {
		_, err := markers(c).Get(ctx, marker)
		return err
	})
	if err != nil {
		return fmt.Errorf("the catalog has lost a change from after the removal: %w", err)
	}
	return nil
}

// wellNodes returns the nodes that must accept changes during a round's faults, given the victim of each.
// It returns none if the faults may have taken the catalog's majority.
func (r *run) wellNodes(next round, victims []string) []string {
	// A link has a second end, and the faults that come alone hit several nodes.
	hitsOthers := func(k kind) bool { return k.alone || k.name == "link" }
	if len(slices.Compact(victims)) != 1 || slices.ContainsFunc(next.kinds, hitsOthers) {
		return nil
	}
	return without(r.cluster.Brokers(), victims[0])
}

// awaitReadiness waits until a node's /readyz/replicas passes or fails.
func (r *run) awaitReadiness(ctx context.Context, node string, want bool) error {
	p, _ := r.cluster.Process(node) // the name exists
	return retry(ctx, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.HTTP+"/readyz/replicas", nil)
		if err != nil {
			return err
		}
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if ready := res.StatusCode == http.StatusOK; ready != want {
			body, _ := io.ReadAll(io.LimitReader(res.Body, 500)) // only adds detail
			return fmt.Errorf("/readyz/replicas of %s still returns %s: %s", node, res.Status, body)
		}
		return nil
	})
}

// retry repeats a call until it succeeds. If time runs out, it returns the last failure before that.
func retry(ctx context.Context, call func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := call(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !wait.Sleep(ctx, retryInterval) {
			return last
		}
	}
}
