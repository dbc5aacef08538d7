// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"fmt"
	"strings"

	"margay.dev/wire/control"
)

// ConfigProblems checks a request's kafka_configs, which may be nil. Only the Kafka listener knows all configs,
// but a mistake in these would silently leave out a protection.
func ConfigProblems(configs *string) []control.Problem {
	if configs == nil {
		return nil
	}
	for name, value := range control.KafkaConfigsOf(*configs) {
		if name == control.KafkaImportSource {
			return []control.Problem{{Path: "kafka_configs", Message: name + " would have no effect here: set import_source"}}
		}
		if name == control.KafkaAwaitOpen && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false") {
			return []control.Problem{{Path: "kafka_configs", Message: fmt.Sprintf("%s=%.40q: want true or false", name, value)}}
		}
	}
	return nil
}
