// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// operationBits encodes operations as in the AuthorizedOperations fields of responses.
func operationBits(operations ...kmsg.ACLOperation) int32 {
	var bits int32
	for _, o := range operations {
		bits |= 1 << o
	}
	return bits
}

// topicOperations translates the user's grants on a topic that the user can see.
func (u *user) topicOperations(t topic) int32 {
	claims, name := u.claims(), t.FullName()
	bits := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs)
	if claims.AllowsKey(token.Subscribe, name, nil) { // a grant that is limited to some keys cannot fetch
		bits |= operationBits(kmsg.ACLOperationRead)
	}
	produce := token.Publish
	if t.compacted() {
		produce = token.Write
	}
	if claims.Allows(produce, name) {
		bits |= operationBits(kmsg.ACLOperationWrite)
	}
	if claims.Allows(token.Manage, name) {
		bits |= operationBits(kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs)
	}
	return bits
}

// clusterOperations translates the user's grants on the namespace, which is the user's whole cluster.
// No key can change brokers through the listener.
func (u *user) clusterOperations() int32 {
	claims := u.claims()
	bits := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs)
	if claims.AllowsSome(token.Publish, u.tenant, u.namespace) || claims.AllowsSome(token.Write, u.tenant, u.namespace) {
		bits |= operationBits(kmsg.ACLOperationIdempotentWrite)
	}
	if claims.Allows(token.Manage, control.FullName(u.tenant, u.namespace, "*")) {
		bits |= operationBits(kmsg.ACLOperationCreate)
	}
	return bits
}
