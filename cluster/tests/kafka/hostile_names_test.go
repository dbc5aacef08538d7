// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strconv"
	"strings"
	"testing"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
)

func TestGroupNamesStayTextInCommandsAndMetrics(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	const name = "bad\nforged\x1b[31m"
	for _, group := range []string{name, strconv.Quote(name)} { // the second must not share the first's series
		g := s.group(group)
		g.join("t")
		expectCode(t, "commit", g.commit("t", 0, 0), nil)
	}
	for _, command := range [][]string{{"lag"}, {"kafka-group", "list"}, {"kafka-group", "info", name}} {
		out := operator.Run(t, s.context, 0, command...)
		if strings.Contains(out, "\x1b") || strings.Contains(out, "\nforged") || !strings.Contains(out, `bad\nforged\x1b[31m`) {
			t.Errorf("margay %s: %q", command[0], out)
		}
	}
	raw := operator.Run(t, s.context, 0, "lag", "--output", "raw")
	if strings.Count(raw, "\n") != 2 || !strings.Contains(raw, strconv.Quote(name)) {
		t.Errorf("raw output: %q, want one row for each group, with the name quoted", raw)
	}
	members := func(label string) string {
		return "margay_kafka_group_members{group=" + strconv.Quote(label) + `,namespace="default/default"} 1`
	}
	s.awaitMetrics(members(strconv.Quote(name)), members(strconv.Quote(strconv.Quote(name))))
}
