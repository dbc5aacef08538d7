// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// applyConfigs applies a manifest that has a stream with some topic configs, and the stream "plain".
func (s *server) applyConfigs(stream, configs string) error {
	const text = `{"tenants": [{"name": "default", "namespaces": [{"name": "default",
		"streams": [{"name": "plain"}, {"name": %q, "kafka_configs": %q}]}]}]}`
	var m control.Manifest
	must(s.tb, json.Unmarshal(fmt.Appendf(nil, text, stream, configs), &m))
	_, err := s.control.Tenancy().Apply(within(s.tb), m, "")
	return err
}

func (s *server) expectFormat(want control.Format) {
	s.tb.Helper()
	status, err := s.control.Status(within(s.tb))
	must(s.tb, err)
	if status.Format.Version != want {
		s.tb.Errorf("the format version is %d, want %d", status.Format.Version, want)
	}
}

func TestRefusedTopicKeepsTheFormatVersion(t *testing.T) {
	simulate(t, testRefusedTopicKeepsTheFormatVersion)
}

func testRefusedTopicKeepsTheFormatVersion(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("plain", 1)
	_, err := s.control.Tenancy().SetQuota(within(t), "default", 0, control.Quota{Logs: 1})
	must(t, err)
	expectCode(t, "create", s.dial().createWith("t", awaitOpen).ErrorCode, kerr.PolicyViolation)
	if s.applyConfigs("t", awaitOpen) == nil {
		t.Error("a manifest exceeds the quota")
	}
	s.expectFormat(control.FormatTiering)
}

func TestNativeRequestsCheckTheConfigForEndOffsets(t *testing.T) {
	simulate(t, testNativeRequestsCheckTheConfigForEndOffsets)
}

func testNativeRequestsCheckTheConfigForEndOffsets(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	must(t, s.applyConfigs("t", awaitOpen))
	s.expectFormat(control.FormatAwaitOpen)

	bad, streams := control.KafkaAwaitOpen+"=yes", s.control.Logs(control.PresetStream)
	_, created := streams.Create(within(t), "default", "default", control.LogSpec{Name: "new", KafkaConfigs: &bad})
	_, updated := streams.Update(within(t), "default", "default", "t", 0, control.LogPatch{KafkaConfigs: &bad})
	for i, err := range []error{created, updated, s.applyConfigs("new", bad), s.applyConfigs("t", bad)} {
		if !errors.Is(err, code.BadRequest) || code.From(err).Class == code.ClassUnknown {
			t.Errorf("request %d: got %v, want a refusal", i, err)
		}
	}
	s.dial().expectOverrides("t", awaitOpen)
}

func TestHeldFormatRefusesTheConfigBeforeAnyChange(t *testing.T) {
	simulate(t, testHeldFormatRefusesTheConfigBeforeAnyChange)
}

func testHeldFormatRefusesTheConfigBeforeAnyChange(t *testing.T) {
	s := startNode(t, local.KafkaDev, func(c *node.Config) { c.MaxFormat = control.FormatTiering })
	s.createTopic("old", 1)
	for _, stream := range []string{"old", "new"} {
		if err := s.applyConfigs(stream, awaitOpen); !errors.Is(err, code.Unsupported) || code.From(err).Class == code.ClassUnknown {
			t.Errorf("%s: got %v, want a refusal", stream, err)
		}
	}
	s.createTopic("plain", 1) // fails if the manifest has created it

	r := createRequest("new", 1, pairs(awaitOpen)...)
	r.ValidateOnly = true
	expectCode(t, "validate", s.dial().call(7, r).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, kerr.PolicyViolation)
}
