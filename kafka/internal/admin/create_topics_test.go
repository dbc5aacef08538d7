// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
)

func TestDeveloperModeChoosesNoReplicasIfBrokersAreLacking(t *testing.T) {
	var s Service
	s.Dev, s.Catalog = true, &catalog.Catalog{}
	spec := s.shapeOf(&kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: 1, ReplicationFactor: 3})
	if spec.Replicas != nil {
		t.Errorf("the topic asks for %d replicas, so it would never get more", *spec.Replicas)
	}
}
