// SPDX-License-Identifier: Apache-2.0

package user

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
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

// TopicOperations translates the user's grants on a topic that the user can see.
func (u *User) TopicOperations(t catalog.Topic) int32 {
	claims, name := u.Claims(), t.FullName()
	bits := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs)
	// A grant that is limited to some keys cannot fetch.
	if claims.AllowsKey(token.Subscribe, name, nil) || claims.Allows(token.Consume, name) {
		bits |= operationBits(kmsg.ACLOperationRead)
	}
	produce := token.Publish
	if t.Compacted() {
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

// ClusterOperations translates the user's grants on the namespace, which is the user's whole cluster.
// No key can change brokers through the listener.
func (u *User) ClusterOperations() int32 {
	claims := u.Claims()
	bits := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs)
	if claims.AllowsSome(token.Publish, u.Tenant, u.Namespace) || claims.AllowsSome(token.Write, u.Tenant, u.Namespace) {
		bits |= operationBits(kmsg.ACLOperationIdempotentWrite)
	}
	if claims.Allows(token.Manage, control.FullName(u.Tenant, u.Namespace, "*")) {
		bits |= operationBits(kmsg.ACLOperationCreate)
	}
	return bits
}

// GroupOperations returns the ACL operations that the user has on every group, as a bit set. The user
// must be allowed to describe groups.
func (u *User) GroupOperations() int32 {
	operations := operationBits(kmsg.ACLOperationDescribe)
	if u.MayUseGroups(token.Subscribe) {
		operations |= operationBits(kmsg.ACLOperationRead)
	}
	if u.MayUseGroups(token.Manage) {
		operations |= operationBits(kmsg.ACLOperationDelete)
	}
	return operations
}

// ShareGroupOperations is like [User.GroupOperations] for share groups.
func (u *User) ShareGroupOperations() int32 {
	operations := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs)
	if u.MayUseGroups(token.Consume) {
		operations |= operationBits(kmsg.ACLOperationRead)
	}
	return operations
}
