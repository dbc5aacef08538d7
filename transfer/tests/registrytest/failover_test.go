// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/schemas/rest"
)

func TestContextOutlastsTheNodeOfItsRegistry(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		c := startJoined(t, b)
		got(c.owner().CreateSchema(t.Context(), "s", record("a")))(t)
		var nodes []string
		var doomed *bubble.Node
		for _, n := range c.nodes {
			doomed = n
			nodes = append(nodes, strings.Split(n.Context().HTTP, ",")...)
		}
		registry := got(rest.New(rest.Config{
			URL: doomed.SchemaRegistry(), Builtin: true, Timeout: 30 * time.Second,
			Nodes: nodes, Transport: c.http.Transport.(*roundRobin).Transport,
		}))(t)
		doomed.Kill()
		same(t, got(registry.As("default/default", c.key).Subjects(t.Context(), false))(t), "[s]")
	})
}
