// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"margay.dev/cluster/local"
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

func TestNativeRequestsCheckTheConfigForEndOffsets(t *testing.T) {
	simulate(t, testNativeRequestsCheckTheConfigForEndOffsets)
}

func testNativeRequestsCheckTheConfigForEndOffsets(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	must(t, s.applyConfigs("t", awaitOpen))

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
