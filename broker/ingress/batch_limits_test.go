// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

func TestOnlyKafkaProducersExceedTheDefaultLimits(t *testing.T) {
	for name, c := range map[string]struct {
		listener bool
		features wire.Features
		want     batch.Limits
	}{
		"Kafka producer":            {true, wire.FeatureKafkaProducers, batch.Limits{}.Widened()},
		"native client":             {true, wire.CommonFeatures, batch.Limits{}.Effective()},
		"broker without a listener": {false, wire.FeatureKafkaProducers, batch.Limits{}.Effective()},
	} {
		cfg := Config{KafkaEnabled: c.listener}
		if got := cfg.batchLimits(c.features).Effective(); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
