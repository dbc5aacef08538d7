// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"crypto/rand"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestRegistrationRefusesCollidingKafkaID(t *testing.T) {
	const first, second = "b6609", "b7829" // their hashes collide
	withRig(t, 1, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		starts := map[string]uint64{}
		register := func(name, kafka string) error {
			starts[name]++
			from := caller{node: name, incarnation: brokerapi.Incarnation{Disk: name, Starts: starts[name], StartID: rand.Text()}}
			_, err := r.register(r.ctx, from, brokerapi.Registration{Node: brokerapi.Node{ID: name, KafkaAddress: kafka}, Formats: control.SupportedFormats(0)})
			return err
		}
		r.must(register(first, "one:9092"))
		r.refused(register(second, "two:9092"), code.PermissionDenied, first)
		r.must(register(second, "")) // a broker without the listener needs no id
		r.must(register(first, "one:9092"))
		r.refused(register(second, "two:9092"), code.PermissionDenied, first)
	})
}
