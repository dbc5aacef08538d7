// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"bytes"
	"strings"
	"testing"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

// membershipOfFormat3 is a group of the consumer protocol as release 0.8 stored it, and later releases
// below format version 4. Its only member has the id "c" and the epoch 1.
const membershipOfFormat3 = `{"generation":1,"protocol_type":"consumer","protocol":"margay-consumer-protocol",` +
	`"members":[{"id":"c","client_id":"","host":"","session_timeout":10000000000,"rebalance_timeout":10000000000,` +
	`"protocols":[{"name":"margay-consumer-protocol",` +
	`"metadata":"AAAAAAABAAF0AAAAMHsicmViYWxhbmNlX3RpbWVvdXQiOjAsImVwb2NoIjoxLCJqb2luX2Vwb2NoIjoxfQ=="}],` +
	`"assignment":"AAAAAAAA/////w=="}]}`

func TestGroupOfFormat3KeepsItsMembers(t *testing.T) {
	withRig(t, func(r *rig) {
		first := r.consumer()
		var key string
		r.cache.change(func() {
			for k, e := range r.cache.keys {
				if bytes.Contains(e.Value, []byte(`"consumers"`)) {
					key = k
					e.Value = []byte(membershipOfFormat3)
					r.cache.keys[k] = e
				}
			}
		})
		r.failOver()
		second, code := r.beat(group.Identity{ID: "second"})
		r.code("join", code, errcode.None)
		r.cache.change(func() {
			if stored := string(r.cache.keys[key].Value); !strings.Contains(stored, `"consumers"`) || strings.Contains(stored, group.ReservedProtocol) {
				t.Errorf("after a change, the group is stored as %s", stored)
			}
		})
		r.failOver()
		for _, who := range []group.Identity{first, second} {
			_, code := r.beat(who)
			r.code("heartbeat of "+who.ID, code, errcode.None)
		}
	})
}
