// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func TestRemoteStorageConfigsTierATopic(t *testing.T) {
	simulate(t, testRemoteStorageConfigsTierATopic)
}

func testRemoteStorageConfigsTierATopic(t *testing.T) {
	url := "file://" + t.TempDir()
	s := startNode(t, local.KafkaDev, margaytest.With(func(c *node.Config) { c.Tier.URL = url }))
	s.createTopic("old", 1)
	c := s.dial()
	const configs = "remote.storage.enable=true local.retention.bytes=1073741824"
	created := c.createWith("new", configs)
	expectCode(t, "create before the claim", created.ErrorCode, kerr.InvalidConfig)
	if created.ErrorMessage == nil || !strings.Contains(*created.ErrorMessage, url) {
		t.Error("the refusal does not name the store")
	}
	expectCode(t, "enable before the claim", c.edit("old", kmsg.IncrementalAlterConfigOpSet, configs), kerr.InvalidConfig)

	_, err := s.control.ClaimTier(within(t), control.TierClaimRequest{})
	must(t, err)
	expectCode(t, "create", c.createWith("new", configs).ErrorCode, nil)
	expectCode(t, "enable", c.edit("old", kmsg.IncrementalAlterConfigOpSet, configs), nil)
	for _, topic := range []string{"new", "old"} {
		c.expectOverrides(topic, configs)
		if d := s.settings(control.PresetStream, topic); !d.Tiered || d.LocalMaxAge != 0 || d.LocalMaxBytes != 1<<30 {
			t.Errorf("the stream is %+v", d)
		}
		expectCode(t, "disable", c.edit(topic, kmsg.IncrementalAlterConfigOpSet, "remote.storage.enable=false"), kerr.InvalidConfig)
	}
}
